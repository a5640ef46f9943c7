"""Install, upgrade and uninstall the chart on a separate API server, and check that admission accepts its pods."""

import json
import shlex
from collections.abc import Iterator

import pytest
import yaml

from chart.helm import (
    AGENT_NAMESPACE,
    CHART,
    NAME,
    RELEASE_NAMESPACE,
    ROOT,
    VALUES,
    Manifest,
    helm,
    hooks,
    one,
    release,
    render,
)
from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.programs import bins
from testbed.shell import TestbedError

pytestmark = [pytest.mark.apiserver, pytest.mark.oldest]
LABEL = "pod-security.kubernetes.io/enforce=restricted"


@pytest.fixture(scope="module")
def api() -> Iterator[ApiServer]:
    with run_apiserver(controller_manager=True) as server:
        yield server


@pytest.fixture(scope="module")
def notes(api: ApiServer) -> str:
    """Return the notes that helm prints after the installation."""
    return release(api, "install", "--create-namespace")


def namespaces(api: ApiServer) -> set[str]:
    """Return the namespaces that are not being deleted."""
    items = api.get("/api/v1/namespaces")["items"]
    return {namespace["metadata"]["name"] for namespace in items if namespace["status"]["phase"] == "Active"}


def admit(api: ApiServer, kind: str, namespace: str) -> None:
    """Create the pod of a Deployment or DaemonSet as a dry run, so that admission checks it."""
    template = one(render(), kind)["spec"]["template"]
    pod = {"apiVersion": "v1", "kind": "Pod", **template}
    pod["metadata"] = {**template["metadata"], "name": "judged", "namespace": namespace}
    account = pod["spec"]["serviceAccountName"]
    if kind == "DaemonSet" and namespace != AGENT_NAMESPACE:
        pod["spec"] = {k: v for k, v in pod["spec"].items() if k != "serviceAccountName"}
    else:
        api.get(f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}")
    api.kubectl("create", "--dry-run=server", "-f", "-", stdin=json.dumps(pod))


def simulate(api: ApiServer, *arguments: str) -> Manifest:
    """Return the release that `helm install` would create. It takes over the objects of the installed one."""
    options = ("--dry-run=server", "--take-ownership", "--output=json", f"--kubeconfig={api.kubeconfig}")
    return dict(json.loads(helm("install", "simulated", str(CHART), *options, *arguments)))


def kubectl_commands(text: str) -> list[list[str]]:
    lines = (line.strip().removeprefix("$ ") for line in text.splitlines())
    return [shlex.split(line) for line in lines if line.startswith("kubectl ")]


@pytest.mark.usefixtures("notes")
def test_notes_have_the_commands_and_the_file_of_the_readme(api: ApiServer) -> None:
    """tests/documents runs these commands."""
    notes = simulate(api, f"--namespace={RELEASE_NAMESPACE}", f"--values={ROOT}/examples/values.yaml")["info"]["notes"]
    commands = [command for command in kubectl_commands(notes) if "rollout" not in command]
    assert commands == kubectl_commands((ROOT / "README.md").read_text())
    manifest = notes[notes.index("   apiVersion:") : notes.index("\n4. ")]
    assert yaml.safe_load(manifest) == yaml.safe_load((ROOT / "examples/cluster.yaml").read_text())


@pytest.mark.usefixtures("notes")
@pytest.mark.parametrize("switches", [False, True])
def test_notes_name_each_value_that_does_nothing_without_another(api: ApiServer, switches: bool) -> None:
    needs = {
        "agents.hostServices.allow={ssh}": "agents.hostServices.enabled=true",
        "agents.paths.hooks=/opt/hooks": "agents.hostServices.enabled=true",
        "agents.apiServer.port=443": "agents.apiServer.host=192.0.2.1",
        "operator.apiServer.port=443": "operator.apiServer.host=192.0.2.1",
        "agents.priorityClass.value=5": "agents.priorityClass.create=true,agents.priorityClass.name=routers",
        "agents.kubeSync.metricsPort=9000": "agents.kubeSync.metricsAddress=127.0.0.1",
        "metrics.networkPolicy.from[0].ipBlock.cidr=192.0.2.0/24": "metrics.networkPolicy.enabled=true",
        "metrics.dashboard.labels.team=net": "metrics.dashboard.enabled=true",
    }
    values = [*needs, *needs.values()] if switches else needs
    notes = simulate(api, f"--namespace={RELEASE_NAMESPACE}", *(f"--set={value}" for value in values))["info"]["notes"]
    assert notes.count("has no effect") == (0 if switches else len(needs))


@pytest.mark.usefixtures("notes")
def test_notes_accept_optional_values_that_are_removed(api: ApiServer) -> None:
    removed = "--set=agents.apiServer=null,operator.apiServer=null,agents.kubeSync.metricsPort=null"
    assert "has no effect" not in simulate(api, f"--namespace={RELEASE_NAMESPACE}", removed)["info"]["notes"]


def test_notes_ask_for_no_label_that_the_agents_do_not_need(notes: str) -> None:
    commands = kubectl_commands(notes)
    assert commands
    assert not [command for command in commands if "label" in command]


@pytest.mark.usefixtures("notes")
@pytest.mark.parametrize("has_systemd", [False, True])
def test_notes_warn_only_if_the_agents_have_access_to_systemd(api: ApiServer, has_systemd: bool) -> None:
    value = f"--set=agents.hostServices.enabled={str(has_systemd).lower()}"
    notes = simulate(api, f"--namespace={RELEASE_NAMESPACE}", value)["info"]["notes"]
    assert "agents.hostServices.enabled=true" in notes
    assert ("WARNING" in notes) == has_systemd


def namespace_labels(api: ApiServer) -> dict[str, dict[str, str]]:
    return {item["metadata"]["name"]: item["metadata"]["labels"] for item in api.get("/api/v1/namespaces")["items"]}


@pytest.mark.usefixtures("notes")
def test_notes_change_no_shared_namespace(api: ApiServer) -> None:
    """With "restricted" in kube-system, for example, the next pod of kube-proxy would be rejected."""
    shared = ("--namespace=kube-system", "--set=agents.namespace=default,agents.createNamespace=false")
    commands = kubectl_commands(simulate(api, *shared)["info"]["notes"])
    about_the_example = {"rollout", "apply"}  # these need pods, or the file
    before = namespace_labels(api)
    for command in commands:
        if about_the_example.isdisjoint(command):
            api.kubectl(*command[1:])
    assert api.get("/api/v1/namespaces/kube-system/secrets/edge-psk"), "the commands must have run"
    assert namespace_labels(api) == before


@pytest.mark.usefixtures("notes")
def test_operator_has_a_standby_only_with_two_nodes(api: ApiServer) -> None:
    try:
        for count in (1, 2):
            node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": f"node{count}"}}
            api.kubectl("create", "-f", "-", stdin=json.dumps(node))
            rendered = release(api, "template", "--dry-run=server")
            assert f"replicas: {count}\n" in rendered
            assert ("kind: PodDisruptionBudget" in rendered) == (count == 2)
            assert ("DoNotSchedule" in rendered) == (count == 2)
    finally:
        api.kubectl("delete", "nodes", "--all")


def tainted(key: str, effect: str = "NoSchedule", **more: str) -> Manifest:
    return {"taints": [{"key": key, "effect": effect, **more}]}


def tolerating(**toleration: str) -> str:
    return f"--set-json=operator.tolerations={json.dumps([toleration])}"


@pytest.mark.e2e_long
@pytest.mark.usefixtures("notes")
@pytest.mark.parametrize(
    ("second_node", "values", "is_required"),
    [
        (tainted("node-role.kubernetes.io/control-plane"), (), False),
        (tainted("node.kubernetes.io/unreachable", "NoExecute"), (), True),
        (tainted("role", "PreferNoSchedule"), (), True),
        (tainted("role"), (tolerating(operator="Exists"),), True),
        (tainted("role"), (tolerating(key="role"),), True),
        (tainted("role"), (tolerating(key="role", effect="NoExecute"),), False),
        (tainted("role", value="edge"), (tolerating(key="role", value="edge"),), True),
        (tainted("role", value="edge"), (tolerating(key="role", value="core"),), False),
        (tainted("role"), ("--set=operator.tolerations=null",), False),
        ({"unschedulable": True, **tainted("node.kubernetes.io/unschedulable")}, (), True),
        ({}, ("--set=operator.nodeSelector.site=a",), True),
        ({}, ("--set=operator.nodeSelector.name=node1",), False),
        ({}, ("--set=operator.nodeSelector.role-of-node1=",), False),
        ({}, ('--set-json=operator.affinity={"nodeAffinity": {}}',), False),
    ],
)
def test_operators_must_be_apart_only_if_two_nodes_can_run_them(
    api: ApiServer, second_node: Manifest, values: tuple[str, ...], is_required: bool
) -> None:
    try:
        for name, spec in (("node1", {}), ("node2", second_node)):
            metadata = {"name": name, "labels": {"site": "a", "name": name, f"role-of-{name}": ""}}
            api.request("POST", "/api/v1/nodes", {"metadata": metadata, "spec": spec})
        assert ("DoNotSchedule" in release(api, "template", "--dry-run=server", *values)) == is_required
    finally:
        api.request("DELETE", "/api/v1/nodes")


@pytest.mark.usefixtures("notes")
class TestPodSecurity:
    @pytest.mark.threat("OPERATOR-11")
    def test_operator_meets_the_restricted_pod_security_standard(self, api: ApiServer) -> None:
        api.kubectl("label", "namespace", RELEASE_NAMESPACE, "--overwrite", LABEL)
        admit(api, "Deployment", RELEASE_NAMESPACE)

    def test_uninstall_job_meets_the_restricted_pod_security_standard(self, api: ApiServer) -> None:
        api.kubectl("label", "namespace", RELEASE_NAMESPACE, "--overwrite", LABEL)
        job = one(hooks("--set=uninstallHooks=true", event="post-delete"), "Job")
        # Pod Security only warns of a Job whose pods it would reject.
        api.kubectl("create", "--dry-run=server", "--warnings-as-errors", "-f", "-", stdin=json.dumps(job))

    def test_agents_are_admitted_in_their_namespace(self, api: ApiServer) -> None:
        admit(api, "DaemonSet", AGENT_NAMESPACE)

    def test_agents_are_refused_in_the_operators_namespace(self, api: ApiServer) -> None:
        api.kubectl("label", "namespace", RELEASE_NAMESPACE, "--overwrite", LABEL)
        with pytest.raises(TestbedError, match="violates PodSecurity"):
            admit(api, "DaemonSet", RELEASE_NAMESPACE)


@pytest.mark.usefixtures("notes")
@pytest.mark.parametrize("values", [(), *VALUES.values()], ids=["defaults", *VALUES])
def test_api_server_knows_every_field_and_reapplying_changes_nothing(api: ApiServer, values: tuple[str, ...]) -> None:
    foreign = "monitoring.coreos.com/v1"  # (no API server here has this group)
    objects = [o for o in render(*values) if o["apiVersion"] != foreign]
    whole = {"apiVersion": "v1", "kind": "List", "items": objects}
    arguments = ("apply", "--server-side", "--dry-run=server", "--validate=strict", "--field-manager=helm")
    output = api.kubectl(*arguments, "--force-conflicts", "-f", "-", stdin=json.dumps(whole))
    assert len(output.splitlines()) == len(objects)


def test_chart_installs_on_the_oldest_kubernetes(monkeypatch: pytest.MonkeyPatch) -> None:
    """It has a higher estimate of the cost of the CRD's rules, and fewer functions in CEL."""
    monkeypatch.setenv(bins.CHOICE, bins.OLDEST)
    with run_apiserver() as oldest:
        release(oldest, "install", "--create-namespace")
        oldest.kubectl("wait", "--for=condition=Established", "crd/vyosclusters.cluster.vyos.io")


@pytest.mark.usefixtures("notes")
def test_upgrade_uninstall_and_install_again(api: ApiServer) -> None:
    release(api, "upgrade", "--set=operator.logFormat=json")
    api.kubectl("create", "secret", "generic", "edge-psk", "--from-literal=secret=x", f"-n{RELEASE_NAMESPACE}")
    cluster = (CHART.parents[1] / "examples/cluster.yaml").read_text()
    api.kubectl("create", "-f", "-", stdin=cluster)
    helm("uninstall", NAME, "--no-hooks", f"--namespace={RELEASE_NAMESPACE}", f"--kubeconfig={api.kubeconfig}")
    assert "edge" in api.kubectl("get", "vyosclusters")
    assert AGENT_NAMESPACE in namespaces(api)
    release(api, "install")
    assert "edge" in api.kubectl("get", "vyosclusters")


@pytest.mark.e2e_long
def test_no_helm_command_deletes_the_agents_namespace() -> None:
    with run_apiserver() as api:
        target = (NAME, f"--namespace={RELEASE_NAMESPACE}", f"--kubeconfig={api.kubeconfig}", "--no-hooks")
        with pytest.raises(TestbedError, match="uninstalled"):  # no pod becomes ready here
            release(api, "install", "--create-namespace", "--atomic", "--timeout=2s", "--no-hooks")
        assert AGENT_NAMESPACE in namespaces(api)
        release(api, "install")
        for setting in ("agents.createNamespace=false", "agents.namespace=other"):
            release(api, "upgrade", f"--set={setting}")
            helm("rollback", *target)
            assert AGENT_NAMESPACE in namespaces(api)
        release(api, "upgrade")
        helm("uninstall", *target)
        assert {AGENT_NAMESPACE, "other"} <= namespaces(api)


@pytest.mark.e2e_long
def test_uninstall_leaves_nothing_if_its_job_cannot_run() -> None:
    with run_apiserver() as api:  # no pod starts here
        release(api, "install", "--create-namespace", "--set=operator.ownerLabels.enabled=true")
        target = (f"--namespace={RELEASE_NAMESPACE}", f"--kubeconfig={api.kubeconfig}")
        with pytest.raises(TestbedError):
            helm("uninstall", NAME, "--timeout=5s", *target)
        kinds = "jobs,deployments,secrets,serviceaccounts,clusterroles,clusterrolebindings,validatingadmissionpolicies"
        assert NAME not in api.kubectl("get", kinds, "--all-namespaces", "--output=name")
