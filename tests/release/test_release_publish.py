"""`make publish` and `make install` as a user without root, with a real registry and nodes that pull from it."""

import hashlib
import json
import subprocess
from pathlib import Path

import pytest
import yaml

from hack.release import archives, bases
from release.publishing import HOST, REGISTRY, User, bare, user
from testbed import debian
from testbed.product import AGENTS_NAMESPACE, HOST_SERVICES, NAMESPACE, Product, group, manifest
from testbed.shell import CAGE, run, wait
from vyos_api import __version__

__all__ = ["bare", "user"]

pytestmark = [pytest.mark.e2e_long, pytest.mark.building(longest=True), pytest.mark.timeout(900, func_only=True)]

TARGET = f"REGISTRY={HOST}/Some-Owner/routers PLAIN_HTTP=1"
SHARED = "192.168.0.123"
EXAMPLE_S = 120  # the intervals of examples/vyos-manual.yaml are long


@pytest.fixture(scope="module")
def dist(user: User) -> Path:
    """Publish a release, and return the folder with its files."""
    user.run(f"make publish {TARGET}")
    return user.clone / "dist"


def pods(product: Product) -> dict[str, str]:
    """Return the image of each pod that is not being deleted."""
    living = (pod for pod in product.testbed.get("pods", "-A")["items"] if "deletionTimestamp" not in pod["metadata"])
    ours = (pod for pod in living if pod["metadata"]["namespace"] in (NAMESPACE, AGENTS_NAMESPACE))
    return {pod["metadata"]["name"]: pod["spec"]["containers"][0]["image"] for pod in ours}


def apply_example(product: Product, user: User, dist: Path) -> None:
    """Check that the nodes pull the published images by digest, and apply the example of VyOS's manual."""
    testbed = product.testbed
    product.wait_rollout()
    published = (line.split() for line in (dist / "DIGESTS").read_text().splitlines())
    assert set(pods(product).values()) < {f"{name}:{__version__}@sha256:{digest}" for digest, name in published}
    pulls = testbed.get("events", f"-n{AGENTS_NAMESPACE}", "--field-selector=reason=Pulling")["items"]
    assert {event["source"]["host"] for event in pulls} == set(testbed.nodes)
    user.run("kubectl apply -f examples/vyos-manual.yaml")
    product.wait_condition("edge", "Available", timeout_s=EXAMPLE_S)


def wait_ssh_on_the_owner(product: Product) -> None:
    product.wait_condition("edge", "Degraded", "False", timeout_s=EXAMPLE_S)
    owner = product.testbed.wait_holder(SHARED)
    assert product.testbed.exec(owner, "systemctl", "is-active", "ssh") == "active\n"


@pytest.mark.parametrize(
    ("command", "fix"),
    [
        ("make install", "REGISTRY="),
        (f"make publish REGISTRY={REGISTRY}", "PLAIN_HTTP=1"),
        (f"XDG_RUNTIME_DIR=$HOME/none make install {TARGET}", "skopeo login"),
        (f"XDG_RUNTIME_DIR=/root make install {TARGET}", "export XDG_RUNTIME_DIR"),
        (f"HELM_CONFIG_HOME=$HOME/none make publish {TARGET}", "helm registry login"),
        (f"KUBECONFIG=/none make install {TARGET}", "KUBECONFIG"),
        (f"make install {TARGET} VALUES=examples/values.yaml", "cluster.vyos.io/router=true"),
        (f"make install {TARGET} VALUES=missing.yaml", "missing.yaml"),
        ("make images ARCHITECTURES=s390x", "arm64"),
    ],
    ids=lambda text: text.replace(HOST, "HOST"),  # each testbed has its own, and xdist needs equal IDs in all workers
)
def test_mistake_is_reported_before_the_build(user: User, command: str, fix: str) -> None:
    errors = user.run(command, fails=True)
    assert fix in errors
    assert "base image" not in errors


@pytest.mark.usefixtures("dist")
def test_published_version_is_not_overwritten(user: User) -> None:
    assert "OVERWRITE=1" in user.run(f"make publish {TARGET}", fails=True)


def test_checksums_provenance_and_digests_are_complete(user: User, dist: Path) -> None:
    user.run("cd dist; sha256sum --check --strict SHA256SUMS")
    (statement,) = dist.glob("*.intoto.json")
    attested = {entry["name"]: entry["digest"]["sha256"] for entry in json.loads(statement.read_text())["subject"]}
    files = set(dist.iterdir()) - {statement, dist / "SHA256SUMS", dist / "DIGESTS"}
    assert attested == {file.name: archives.sha256(file) for file in files}
    assert len((dist / "DIGESTS").read_text().splitlines()) == 3


def test_install_yaml_serves_addresses_and_the_chart_adds_host_services(user: User, dist: Path, bare: Product) -> None:
    text = (dist / "install.yaml").read_text()
    manifests = [document for document in yaml.safe_load_all(text) if document]
    kinds = [document["kind"] for document in manifests]
    assert kinds[:2] == ["Namespace", "Namespace"]
    assert not {"Job", "Pod"} & set(kinds)
    secrets = [document for document in manifests if document["kind"] == "Secret"]
    assert not any({"data", "stringData"} & secret.keys() for secret in secrets)
    assert "helm.sh/" not in text
    try:
        user.run("kubectl apply --warnings-as-errors -f dist/install.yaml")
        apply_example(bare, user, dist)
        bare.wait_condition("edge", "Degraded", says=HOST_SERVICES)
        user.run("kubectl apply --warnings-as-errors -f dist/install.yaml")
        for kind, namespace in (("daemonsets", AGENTS_NAMESPACE), ("deployments", NAMESPACE)):
            assert [item["metadata"]["generation"] for item in bare.testbed.get(kind, f"-n{namespace}")["items"]] == [1]

        release = f"vyos-cluster oci://{REGISTRY}/vyos-cluster --namespace vyos-cluster --plain-http"
        agents = list(map(bare.agent, bare.testbed.nodes))
        user.run(f"helm install {release} --take-ownership")
        bare.wait_rollout()
        assert list(map(bare.agent, bare.testbed.nodes)) == agents
        user.run("kubectl label nodes node1 node2 cluster.vyos.io/router=true")
        user.run(f"helm upgrade {release} --values examples/values.yaml --set {HOST_SERVICES}=true")
        wait_ssh_on_the_owner(bare)
    finally:
        user.run("kubectl delete --ignore-not-found -f dist/install.yaml")
    assert not bare.testbed.holders(SHARED)


def test_arm64_agent_starts_under_emulation(dist: Path, tmp_path: Path) -> None:
    """The daemon stays a standby, because qemu-user lacks socket options that heartbeats need."""
    debian.unpack(tmp_path / "qemu", "qemu-user-static", debian.SUITE)
    for name, modules in (("agent", "vyos_agent.kube_sync.app"), ("operator", "vyos_operator.handlers")):
        source = f"oci-archive:{dist}/vyos-cluster-{name}-{__version__}.oci.tar"
        root = tmp_path / name
        (root / "dev").mkdir(parents=True)
        for layer in bases.pull(tmp_path / f"{name}-layout", "arm64", source).image.layers:
            subprocess.run(["tar", "-xzC", root], input=layer.content, check=True)
        (root / "qemu").hardlink_to(tmp_path / "qemu/usr/bin/qemu-aarch64-static")
        # The daemon starts Python again. A wrapper avoids binfmt_misc, which would affect the whole machine.
        python = root / "opt/venv/bin/python3"
        wrapper = f'#!/qemu /bin/dash\nexec /qemu -0 "$0" {python.readlink()} "$@"\n'
        python.unlink()
        python.write_text(wrapper)
        python.chmod(0o755)
        script = f"import platform, pydantic_core, {modules}; print(platform.machine())"
        assert run(*emulated_python(root), "-c", script) == "aarch64\n"

    cluster = manifest("arm", group("a", ("node1", "node2"), f"{SHARED}/24/eth0"))
    (tmp_path / "agent/cluster.yaml").write_text(yaml.safe_dump(cluster))
    heartbeat = ("/opt/venv/bin/vyos-cluster-heartbeat", "--node=node1", "--config=/cluster.yaml")
    command, log = [*emulated_python(tmp_path / "agent"), *heartbeat], tmp_path / "log"
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as daemon:
        try:
            wait(lambda: "Standby" in log.read_text(), 90, f"the state Standby in {log}")
        finally:
            daemon.kill()


def emulated_python(root: Path) -> list[str]:
    """Return the command that runs an unpacked image's Python, in a network namespace with the interface eth0."""
    script = """
        mount --rbind /dev "$0/dev"; mount -t proc proc "$0/proc"
        ip link add eth0 up type veth peer name switch; ip link set switch up; ip address add 192.168.0.11/24 dev eth0
        exec chroot "$0" /opt/venv/bin/python3 "$@"
    """
    return ["unshare", "--net", *CAGE, "sh", "-ec", script, str(root)]


def test_two_builds_have_the_same_digests(user: User, dist: Path) -> None:
    user.run("git clone -q . ../second; ln -s $PWD/.venv ../second")
    user.run(f"umask 077; make -C ../second --old-file=.venv/.ready release {TARGET}")
    assert (user.clone / "../second/dist/SHA256SUMS").read_text() == (dist / "SHA256SUMS").read_text()


def test_published_chart_runs_the_example_and_make_install_upgrades_it(user: User, dist: Path, bare: Product) -> None:
    """The upgrade has uncommitted changes, and keeps the values.

    e2e/guides/test_floating_ip.py has a first `make install`.
    """
    options = (
        f"-n vyos-cluster --create-namespace --plain-http --set agents.podAnnotations.site=lab,{HOST_SERVICES}=true"
    )
    user.run(f"helm install vyos-cluster oci://{REGISTRY}/vyos-cluster {options}")
    apply_example(bare, user, dist)
    wait_ssh_on_the_owner(bare)
    user.run("kubectl delete vyoscluster edge")  # its long intervals would slow the rollout
    before = pods(bare)
    try:
        user.run(f"echo 'EDITED = 1' >>api/src/vyos_api/__init__.py; make install {TARGET}")
    finally:
        user.run("git checkout -q .")
    assert not pods(bare).keys() & before.keys()
    agents = bare.testbed.get("pods", f"-n{AGENTS_NAMESPACE}")["items"]
    assert {pod["metadata"]["annotations"]["site"] for pod in agents} == {"lab"}
    user.run(f"kubectl exec -n {AGENTS_NAMESPACE} {bare.agent('node1')} -- python3 -c 'from vyos_api import EDITED'")
    for image in set(pods(bare).values()):
        index = user.run(f"skopeo inspect --raw --tls-verify=false docker://{image}")
        assert image.endswith(hashlib.sha256(index.encode()).hexdigest()[:12]), "the next edit must change the tag"
