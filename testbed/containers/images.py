"""Builds the testbed's container images without an image registry.

The image `base` (Debian with Python) is the base of `operator` and `agent`, which are built from the project's
Dockerfiles. Each pod also needs `pause`. Buildah caches the layers, so that a build after a change takes seconds. Each
image becomes an archive. The archives are imported once, into a containerd store that is copied to every node
(store.py).
"""

import functools
import os
import re
import resource
import tempfile
from pathlib import Path

from testbed import commits, debian
from testbed.paths import HERE, REPO, cache, digest, locked
from testbed.shell import CAGE, TestbedError, in_parallel, run, step

VERSION = next(
    line.split('"')[1]
    for line in (REPO / "api/src/vyos_api/__init__.py").read_text().splitlines()
    if line.startswith("__version__")
)
"""Tag of the images: the chart's default, so that `helm install` needs no values."""
BASE = f"localhost/vyos-cluster-base:{VERSION}"
# name of the archive: name of the image
IMAGES = {
    "pause": "localhost/pause:1",  # must match node/etc/containerd/config.toml
    "operator": f"localhost/vyos-cluster-operator:{VERSION}",
    "agent": f"localhost/vyos-cluster-agent:{VERSION}",
}
LABEL = "org.opencontainers.image"
DOCKERFILES = {"operator": "operator/Dockerfile", "agent": "node-agent/Dockerfile"}
_BASE_PACKAGES = ["python3", "python3-venv", "ca-certificates"]
_CA_BUNDLE = Path("/etc/ssl/certs/ca-certificates.crt")
_CA_IN_BUILD = "/run/build-ca.crt"


def images() -> Path:
    """Build images whose sources have changed. Return the directory with NAME.tar and NAME.key of each image."""
    folder = cache() / "images"
    folder.mkdir(exist_ok=True)
    with locked("images"):
        stale = [name for name in IMAGES if not _is_current(folder / f"{name}.key", _key(name))]
        if DOCKERFILES.keys() & stale:
            _ensure_base()
        in_parallel(*(functools.partial(_renew, name, folder) for name in stale))
    return folder


def _is_current(note: Path, key: str) -> bool:
    return note.exists() and note.read_text() == key


def _renew(name: str, folder: Path) -> None:
    image, key, note = IMAGES[name], _key(name), folder / f"{name}.key"
    with step(f"image {image}"):
        if name == "pause":
            _build_pause(image)
        else:
            _build(image, DOCKERFILES[name])
        note.unlink(missing_ok=True)
        _save(image, folder / f"{name}.tar")
        note.write_text(key)  # the key of the sources from before the build, in case they changed during it


def images_of(sources: Path, tag: str) -> dict[str, Path]:
    """Build operator and agent from another version of the sources. Return the archive of each image, by image name."""
    folder = cache() / f"images-{tag}"
    folder.mkdir(exist_ok=True)
    archives: dict[str, Path] = {}
    with locked("images"):
        for name, dockerfile in DOCKERFILES.items():
            image = f"{IMAGES[name].rpartition(':')[0]}:{tag}"
            archives[image] = folder / f"{name}.tar"
            if not archives[image].exists():
                with step(f"image {image}"):
                    _build(image, dockerfile, sources)
                    _save(image, archives[image])
    return archives


def _base_key() -> str:
    return digest(BASE, debian.SUITE, HERE / "debian.py", *_BASE_PACKAGES)


def _key(name: str) -> str:
    """Return a hash of everything that an image depends on."""
    if name == "pause":
        return digest(HERE / "image")
    dockerfile = REPO / DOCKERFILES[name]
    return digest(_base_key(), dockerfile, *copied(dockerfile))


def copied(dockerfile: Path) -> list[Path]:
    """Return the files and folders that a Dockerfile copies from the repository."""
    if not dockerfile.exists():
        raise TestbedError(f"{dockerfile} does not exist; the image cannot be built")
    paths: list[Path] = []
    text = re.sub(r"\\\n", " ", dockerfile.read_text())
    for line in re.findall(r"^(?:COPY|ADD)\s+(.*)$", text, re.MULTILINE | re.IGNORECASE):
        words = line.split()
        if any(word.startswith("--from") for word in words):
            continue  # copied from another stage, not from the repository
        for source in [word for word in words if not word.startswith("--")][:-1]:
            matches = sorted(REPO.glob(source.strip("/")))
            if not matches:
                raise TestbedError(f"{dockerfile} copies {source}, which is not in the repository")
            paths += matches
    return paths


def labels(repository: Path = REPO) -> list[str]:
    """Return options for labels that the Dockerfiles cannot set: the commit, if the working tree is clean."""
    commit = commits.revision(repository=repository)
    return [f"{LABEL}.revision={commit}"] if commit else []


def buildah(storage: Path) -> list[str]:
    """Return the start of a buildah command that keeps its images in the directory `storage`."""
    return ["buildah", f"--root={storage / 'root'}", f"--runroot={storage / 'run'}", "--storage-driver=overlay"]


def _buildah(*arguments: str) -> str:
    return run(*CAGE, *buildah(cache() / "buildah"), *arguments)


def _from_scratch(image: str, content: Path, target: str, *config: str) -> None:
    container = _buildah("from", "scratch").strip()
    _buildah("add", "-q", container, str(content), target)
    _buildah("config", *config, container)
    _buildah("commit", "-q", "--rm", container, image)


def _build_pause(image: str) -> None:
    with tempfile.TemporaryDirectory() as work:
        program = Path(work) / "pause"
        run("gcc", "-Os", "-static", "-s", "-o", str(program), str(HERE / "image" / "pause.c"))
        _from_scratch(image, program, "/pause", "--entrypoint", '["/pause"]')


def _ensure_base() -> None:
    note = cache() / "buildah" / "base.key"
    if _is_current(note, _base_key()):
        return
    with step(f"image {BASE} (mmdebstrap)"), tempfile.TemporaryDirectory(dir=cache()) as work:
        tree = Path(work) / "base.tar"
        debian.bootstrap(tree, _BASE_PACKAGES)
        _from_scratch(BASE, tree, "/", "--env", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
    note.write_text(_base_key())


def _build(image: str, dockerfile: str, sources: Path = REPO) -> None:
    _ensure_base()
    arguments = ["--build-arg", f"BASE_IMAGE={BASE}"]
    if _CA_BUNDLE.exists():  # mount the machine's CA bundle for the build; the image does not contain it
        arguments += ["--volume", f"{_CA_BUNDLE}:{_CA_IN_BUILD}:ro", "--build-arg", f"PIP_CERT={_CA_IN_BUILD}"]
    if index := os.environ.get("PIP_INDEX_URL"):
        arguments += ["--build-arg", f"PIP_INDEX_URL={index}"]
    arguments += [word for label in labels(sources) for word in ("--label", label)]
    # chroot isolation needs neither runc nor a bridge. pip uses the machine's network and name servers.
    how = ["--isolation=chroot", "--network=host", "--pull-never", "--layers"]
    # Keep the present limits. Newer versions of buildah raise them, which fails without CAP_SYS_RESOURCE.
    for name, limit in (("nofile", resource.RLIMIT_NOFILE), ("nproc", resource.RLIMIT_NPROC)):
        how.append(f"--ulimit={name}={resource.getrlimit(limit)[1]}")
    _buildah("build", *how, *arguments, "-t", image, "-f", str(sources / dockerfile), str(sources))


def _save(image: str, archive: Path) -> None:
    new = archive.with_suffix(".new")
    new.unlink(missing_ok=True)  # buildah does not overwrite an existing archive
    _buildah("push", "-q", image, f"docker-archive:{new}:{image}")
    new.rename(archive)
