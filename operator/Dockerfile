# The image of the operator. Build it in the root of the repository:
#   docker build -f operator/Dockerfile .
# In a clean checkout, add --label org.opencontainers.image.revision=$(git rev-parse HEAD).
# For another base, add --build-arg BASE_IMAGE=NAME. It needs python3 (3.11 or later) with its venv module.
ARG BASE_IMAGE

# The default is a stage, because Dependabot reads only FROM lines. Its name is not in ARG, where buildah 1.28
# would not find it.
FROM python:3.11-slim-bookworm AS default-base

# Images such as python:3.11-slim have no bytecode for the standard library, and a container cannot save any. Each
# program and each probe would compile its imports again. A base that has bytecode stays as it is.
FROM ${BASE_IMAGE:-default-base} AS base
RUN stdlib=$(python3 -B -c 'import sysconfig; print(sysconfig.get_path("stdlib"))') && \
    if ! ls "$stdlib"/asyncio/__pycache__/*.pyc >/dev/null 2>&1; then \
      python3 -B -m compileall -q -f --invalidation-mode=unchecked-hash -x '/(site-packages|tests?)/' "$stdlib"; \
    fi

FROM base AS dependencies
# For a package index with its own certificate authority or address. Both arguments affect only the build.
ARG PIP_CERT
ARG PIP_INDEX_URL
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1
# pip has its own virtual environment, so that the image does not contain it.
RUN python3 -m venv /opt/pip && python3 -m venv --without-pip /opt/venv
COPY requirements/build.lock requirements/operator.lock /src/requirements/
RUN /opt/pip/bin/pip install --require-hashes --only-binary :all: -r /src/requirements/build.lock
RUN /opt/pip/bin/pip --python /opt/venv/bin/python install --require-hashes --only-binary :all: \
      -r /src/requirements/operator.lock

FROM dependencies AS build
COPY LICENSE README.md pyproject.toml /src/
COPY api/src /src/api/src
COPY operator/src /src/operator/src
COPY node-agent/src /src/node-agent/src
# Install into /new, so that a new version changes only a small layer of the image. Remove the command line: the image
# does not contain its dependencies.
RUN /opt/pip/bin/pip wheel --no-deps --no-build-isolation --wheel-dir /dist /src && \
    /opt/pip/bin/pip --python /opt/venv/bin/python install --root /new --no-deps --no-index /dist/*.whl && \
    cd /new/opt/venv/bin && rm vyos-cluster kubectl-vyos_cluster kubectl_complete-vyos_cluster

FROM base
LABEL org.opencontainers.image.title="vyos-cluster-operator" \
      org.opencontainers.image.description="Operator of VyosCluster: renders configurations, writes conditions and events" \
      org.opencontainers.image.version="0.11.2" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=dependencies /opt/venv /opt/venv
COPY --from=build /new /
# kopf gets its identity from getpass.getuser(), which fails without USER if /etc/passwd does not have the uid.
ENV PATH=/opt/venv/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 USER=vyos-cluster
USER 65532:65532
ENTRYPOINT ["vyos-cluster-operator"]
