"""The objects that the chart renders."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

import vyos_operator.settings
from benchmarks.scale.installation import MALLOC
from chart.helm import (
    AGENT,
    AGENT_NAMESPACE,
    CHART,
    CRD,
    RELEASE_NAMESPACE,
    VALUES,
    WITH_SYSTEMD,
    helm,
    hooks,
    one,
    render,
    template,
)
from testbed.programs.bins import KUBERNETES
from testbed.shell import TestbedError
from vyos_agent.daemon.config import command_line
from vyos_agent.kube_sync import settings as sync_settings
from vyos_agent.kube_sync.status import status_entries
from vyos_operator.controllers.cluster.status import agent_pods
from vyos_operator.kube import election, resources

pytestmark = pytest.mark.apiserver  # the fixture also installs helm


@pytest.fixture(scope="module")
def objects() -> list[dict[str, Any]]:
    return render()


@pytest.fixture(scope="module")
def pods(objects: list[dict[str, Any]]) -> dict[str, dict[str, Any]]:
    return {o["kind"]: o["spec"]["template"]["spec"] for o in objects if o["kind"] in ("Deployment", "DaemonSet")}


@pytest.fixture(scope="module")
def containers(pods: dict[str, dict[str, Any]]) -> dict[str, dict[str, Any]]:
    return {c["name"]: c for p in pods.values() for c in p["containers"]}


@pytest.mark.parametrize("values", [(), *VALUES.values()], ids=["defaults", *VALUES])
def test_lint(values: tuple[str, ...]) -> None:
    helm("lint", "--strict", f"--kube-version={KUBERNETES}", str(CHART), *values)


@pytest.fixture(scope="module")
def full() -> list[dict[str, Any]]:
    """Render the chart with every optional feature, and with no value at its default (values/full.yaml)."""
    return render(*VALUES["full"])


class TestEverythingSet:
    """Each value is used in the right place."""

    def pod(self, objects: list[dict[str, Any]], kind: str) -> dict[str, Any]:
        pod_template: dict[str, Any] = one(objects, kind)["spec"]["template"]
        return pod_template

    @pytest.mark.parametrize(
        ("kind", "values"),
        [
            (
                "DaemonSet",
                {
                    "nodeSelector": {"kubernetes.io/os": "linux", "role": "router"},
                    "priorityClassName": "routers",
                    "terminationGracePeriodSeconds": 60,
                },
            ),
            ("Deployment", {"nodeSelector": {"role": "infra"}, "priorityClassName": "high"}),
        ],
    )
    def test_pods(self, full: list[dict[str, Any]], kind: str, values: dict[str, Any]) -> None:
        pod = self.pod(full, kind)
        both = {
            "imagePullSecrets": [{"name": "registry"}],
            "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}},
        }
        assert pod["metadata"]["annotations"]["a"] == "b"
        assert both.items() <= pod["spec"].items()
        assert values.items() <= pod["spec"].items()

    @pytest.mark.parametrize(
        ("name", "image", "environment"),
        [
            ("heartbeat", "agent", {"LOG_LEVEL": "DEBUG", "LOG_FORMAT": "json"}),
            (
                "kube-sync",
                "agent",
                {
                    "LOG_LEVEL": "DEBUG",
                    "LOG_FORMAT": "json",
                    "HEALTH_PORT": "9001",
                    "METRICS_ADDRESS": "::",
                    "METRICS_PORT": "9002",
                },
            ),
            ("operator", "operator", {"LOG_FORMAT": "json", "LIVENESS_ADDRESS": "0.0.0.0", "SERVICES_ENABLED": "true"}),
        ],
    )
    def test_containers(self, full: list[dict[str, Any]], name: str, image: str, environment: dict[str, str]) -> None:
        pods = [self.pod(full, kind)["spec"]["containers"] for kind in ("DaemonSet", "Deployment")]
        (container,) = (c for containers in pods for c in containers if c["name"] == name)
        assert (container["image"], container["imagePullPolicy"]) == (f"registry.example/{image}:1", "Always")
        assert environment.items() <= {e["name"]: e.get("value") for e in container["env"]}.items()

    def test_selinux(self, full: list[dict[str, Any]]) -> None:
        pod = self.pod(full, "DaemonSet")["spec"]
        assert pod["securityContext"]["seLinuxOptions"] == {"type": "spc_t", "level": "s0"}
        assert not [c["name"] for c in pod["containers"] if "seLinuxOptions" in c["securityContext"]]

    def test_kube_syncs_ports(self, full: list[dict[str, Any]]) -> None:
        container = self.pod(full, "DaemonSet")["spec"]["containers"][1]
        assert {container[f"{p}Probe"]["httpGet"]["port"] for p in ("startup", "liveness", "readiness")} == {9001}
        assert container["ports"] == [{"name": "metrics", "containerPort": 9002}]

    def test_network_policy(self, full: list[dict[str, Any]]) -> None:
        """Only the configured peers can reach the operator's health port, and no other port is open."""
        policy = one(full, "NetworkPolicy")
        (rule,) = policy["spec"]["ingress"]
        assert policy["spec"]["policyTypes"] == ["Ingress"]
        assert policy["spec"]["podSelector"]["matchLabels"].items() <= (
            self.pod(full, "Deployment")["metadata"]["labels"].items()
        )
        assert rule["ports"] == [{"protocol": "TCP", "port": "health"}]
        values = yaml.safe_load((Path(__file__).parent / "values/full.yaml").read_text())
        assert rule["from"] == values["metrics"]["networkPolicy"]["from"]
        closed = one(render("--set=metrics.networkPolicy.enabled=true"), "NetworkPolicy")
        assert closed["spec"]["ingress"] == []


def test_disabled_features_render_no_objects() -> None:
    objects = render(*VALUES["minimal"])
    kinds = {o["kind"] for o in objects}
    assert kinds == {
        *("ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"),
        *("DaemonSet", "Deployment"),
    }
    for kind in ("DaemonSet", "Deployment"):
        pod = one(objects, kind)["spec"]["template"]["spec"]
        assert not pod.get("nodeSelector")
        assert not pod.get("tolerations")
    assert one(objects, "Deployment")["spec"]["template"]["spec"]["containers"][0]["resources"] == {}


def rights(objects: list[dict[str, Any]]) -> dict[tuple[str, str, str], set[str]]:
    """Return the verbs of each role, by its name, namespace and resource."""
    return {
        (o["metadata"]["name"].removeprefix("vyos-cluster-"), o["metadata"].get("namespace", ""), resource): set(
            rule["verbs"]
        )
        for o in objects
        if o["kind"] in ("Role", "ClusterRole")
        for rule in o["rules"]
        for resource in rule["resources"]
    }


@pytest.mark.threat("OPERATOR-8", "OPERATOR-9")
def test_permissions(objects: list[dict[str, Any]]) -> None:
    """Operator and agents have only the rights that they need. tests/chart/test_fences.py tests refusals."""
    read = {"get", "list", "watch"}
    write = {"create", "patch", "delete"}
    assert rights(objects) == {
        ("agent", "", "vyosclusters"): read,
        ("agent", "", "vyosclusters/status"): {"patch"},
        ("agent", AGENT_NAMESPACE, "configmaps"): read,
        ("agent", AGENT_NAMESPACE, "leases"): {"list", "watch", "patch"},
        ("operator", "", "vyosclusters"): read,
        ("operator", "", "vyosclusters/status"): {"patch"},
        ("operator", "", "nodes"): read,
        ("operator", "", "services"): {"list", "watch"},
        ("operator", AGENT_NAMESPACE, "configmaps"): read | write,
        ("operator", AGENT_NAMESPACE, "secrets"): read | write,
        ("operator", AGENT_NAMESPACE, "pods"): read,
        ("operator", AGENT_NAMESPACE, "events"): {"list", "watch"},
        ("operator", AGENT_NAMESPACE, "pods/status"): {"patch"},
        ("operator", AGENT_NAMESPACE, "controllerrevisions"): {"list", "watch"},
        ("operator", AGENT_NAMESPACE, "leases"): read | {"create", "patch"},
        ("operator", RELEASE_NAMESPACE, "secrets"): read,
        ("operator", RELEASE_NAMESPACE, "leases"): {"get", "create", "update"},
        ("operator-events", "default", "events"): {"create", "list"},
    }
    assert rights(render("--set=operator.services.enabled=true")) == rights(objects) | {
        ("operator", "", "services"): read,
        ("operator", "", "namespaces"): read,
        ("operator", "", "services/status"): {"patch"},
        ("operator", "", "events"): {"create"},
    }


def test_permissions_of_the_uninstall_job() -> None:
    assert rights(hooks("--set=uninstallHooks=true", event="post-delete")) == {
        ("uninstall", "", "vyosclusters"): {"list"},
        ("uninstall", "", "vyosclusters/status"): {"patch"},
        ("uninstall", "", "deployments"): {"get"},
    }


def test_operator_replicas_run_on_different_nodes(objects: list[dict[str, Any]]) -> None:
    spec = one(objects, "Deployment")["spec"]
    labels = spec["template"]["metadata"]["labels"].items()
    assert spec["replicas"] == 2
    assert spec["strategy"]["rollingUpdate"] == {"maxSurge": 0, "maxUnavailable": 1}
    (spread,) = spec["template"]["spec"]["topologySpreadConstraints"]
    assert (spread["topologyKey"], spread["whenUnsatisfiable"]) == ("kubernetes.io/hostname", "ScheduleAnyway")
    assert spread["labelSelector"]["matchLabels"].items() <= labels
    assert "PodDisruptionBudget" not in {o["kind"] for o in objects}, "it would block the drain of a single worker"
    budget = one(render("--set=operator.replicas=2"), "PodDisruptionBudget")["spec"]
    assert budget["maxUnavailable"] == 1
    assert budget["selector"]["matchLabels"].items() <= labels


def test_single_operator_can_be_evicted() -> None:
    objects = render(*VALUES["minimal"])
    assert "PodDisruptionBudget" not in {o["kind"] for o in objects}
    spec = one(objects, "Deployment")["spec"]
    assert spec["replicas"] == 1
    assert "topologySpreadConstraints" not in spec["template"]["spec"]


def test_operator_may_use_only_its_own_lease(objects: list[dict[str, Any]]) -> None:
    roles = [o for o in objects if o["kind"] == "Role" and o["metadata"]["namespace"] == RELEASE_NAMESPACE]
    (rule,) = (rule for role in roles for rule in role["rules"] if "leases" in rule["resources"])
    assert rule["resourceNames"] == [election.LEASE]


def test_common_labels_are_on_every_object() -> None:
    for manifest in render("--set=commonLabels.team=edge", *VALUES["full"]):
        assert manifest["metadata"]["labels"]["team"] == "edge", manifest["metadata"]["name"]


def test_labels_are_strings() -> None:
    name = "--set-string=nameOverride=2024"
    for manifest in yaml.load_all(
        helm("template", "1", str(CHART), name, f"--kube-version={KUBERNETES}"), yaml.CSafeLoader
    ):
        assert all(isinstance(value, str) for value in manifest["metadata"]["labels"].values()), manifest["metadata"][
            "name"
        ]


def test_kubernetes_before_1_31_is_refused() -> None:
    with pytest.raises(TestbedError, match=r"requires kubeVersion: >=1\.31\.0-0"):
        template("--kube-version=v1.30.9")


class TestCrd:
    def test_crd_is_the_generated_one(self, objects: list[dict[str, Any]]) -> None:
        rendered = one(objects, "CustomResourceDefinition")
        assert rendered["spec"] == yaml.safe_load(CRD.read_text())["spec"]
        assert rendered["metadata"]["annotations"] == {"helm.sh/resource-policy": "keep"}

    def test_crd_can_be_deleted_with_the_release(self) -> None:
        rendered = one(render("--set=crds.keep=false"), "CustomResourceDefinition")
        assert "annotations" not in rendered["metadata"]


class TestContainers:
    @pytest.mark.threat("AGENT-18")
    def test_heartbeat_has_only_network_capabilities(self, containers: dict[str, dict[str, Any]]) -> None:
        assert containers["heartbeat"]["securityContext"] == {
            "runAsUser": 0,
            "runAsGroup": 0,
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"], "add": ["NET_ADMIN", "NET_RAW", "NET_BIND_SERVICE", "SYS_NICE"]},
        }

    @pytest.mark.threat("AGENT-19", "OPERATOR-11")
    @pytest.mark.parametrize("name", ["kube-sync", "operator"])
    def test_other_containers_have_no_capabilities(
        self, containers: dict[str, Any], pods: dict[str, Any], name: str
    ) -> None:
        context = containers[name]["securityContext"]
        assert context["capabilities"] == {"drop": ["ALL"]}
        assert context["readOnlyRootFilesystem"] is True
        assert context["allowPrivilegeEscalation"] is False
        users = [c.get("runAsUser") for c in (context, pods["Deployment"]["securityContext"]) if "runAsUser" in c]
        assert users[0] == 65532

    @pytest.mark.threat("AGENT-19")
    def test_only_kube_sync_has_the_service_account_token(self, pods: dict[str, Any]) -> None:
        pod = pods["DaemonSet"]
        assert pod["automountServiceAccountToken"] is False
        tokens = {v["name"] for v in pod["volumes"] if "serviceAccountToken" in str(v) or "secret" in v}
        assert tokens == {"token"}
        assert {c["name"] for c in pod["containers"] for m in c["volumeMounts"] if m["name"] in tokens} == {"kube-sync"}

    def test_default_pod_sees_only_the_list_of_units_of_systemd(self) -> None:
        def host_paths(*arguments: str) -> set[str]:
            volumes = one(render(*arguments), "DaemonSet")["spec"]["template"]["spec"]["volumes"]
            paths = [volume["hostPath"] for volume in volumes if "hostPath" in volume]
            assert {path["type"] for path in paths} == {"DirectoryOrCreate"}, "the pod must start without systemd"
            return {path["path"] for path in paths}

        ours = {"/run/vyos-cluster", "/var/lib/vyos-cluster"}
        assert host_paths() == ours | {"/run/systemd/units"}
        assert host_paths("--set=agents.paths.systemdUnits=") == ours

    def test_only_heartbeat_writes_on_the_host(self, pods: dict[str, Any]) -> None:
        pod = one(render(WITH_SYSTEMD), "DaemonSet")["spec"]["template"]["spec"]
        paths = {v["name"]: v["hostPath"] for v in pod["volumes"] if "hostPath" in v}
        ours = {"/run/vyos-cluster", "/var/lib/vyos-cluster", "/etc/vyos-cluster/hooks"}
        assert {p["path"] for p in paths.values()} == ours | {"/run/dbus", "/run/systemd/units"}
        writable = {
            (c["name"], m["name"])
            for c in pod["containers"]
            for m in c["volumeMounts"]
            if m["name"] in paths and not m.get("readOnly")
        }
        assert writable == {("heartbeat", "run"), ("heartbeat", "state")}
        assert not pods["Deployment"].get("volumes")

    def test_heartbeat_has_no_cpu_limit(self, containers: dict[str, Any]) -> None:
        assert "cpu" not in containers["heartbeat"]["resources"]["limits"]
        with pytest.raises(TestbedError, match="/agents/heartbeat/resources"):
            template("--set=agents.heartbeat.resources.limits.cpu=1")

    @pytest.mark.parametrize("name", ["heartbeat", "kube-sync", "operator"])
    def test_every_container_has_probes_and_limits(self, containers: dict[str, Any], name: str) -> None:
        container = containers[name]
        assert {"startupProbe", "livenessProbe", "resources"} <= set(container)
        assert "memory" in container["resources"]["limits"]
        assert {"cpu", "memory"} == set(container["resources"]["requests"])

    @pytest.mark.threat("LOCAL-17")
    def test_kube_sync_is_probed_on_loopback(self, containers: dict[str, Any]) -> None:
        probes = [containers["kube-sync"][f"{p}Probe"]["httpGet"] for p in ("startup", "liveness", "readiness")]
        assert {(p["host"], p["port"]) for p in probes} == {("127.0.0.1", 9694)}
        assert "ports" not in containers["kube-sync"]  # with the host's network these would be ports of the host


class TestPods:
    def test_agents_tolerate_all_taints_and_are_evicted_last(self, pods: dict[str, Any]) -> None:
        pod = pods["DaemonSet"]
        assert pod["tolerations"] == [{"operator": "Exists"}]
        assert pod["priorityClassName"] == "system-node-critical"
        assert pod["hostNetwork"] is True
        assert not any(pod.get(k) for k in ("hostPID", "hostIPC"))
        assert pod["terminationGracePeriodSeconds"] == 30

    def test_operator_selects_the_agent_pods(self, objects: list[dict[str, Any]]) -> None:
        wanted = dict(term.split("=") for term in resources.PODS.label_selector.split(","))
        pods = {kind: one(objects, kind)["spec"]["template"] for kind in ("DaemonSet", "Deployment")}
        assert wanted.items() <= pods["DaemonSet"]["metadata"]["labels"].items()
        assert not wanted.items() <= pods["Deployment"]["metadata"]["labels"].items()
        names = [c["name"] for c in pods["DaemonSet"]["spec"]["containers"]]
        assert names == [agent_pods.HEARTBEAT, agent_pods.KUBE_SYNC]

    def test_common_labels_do_not_change_the_agent_selector(self) -> None:
        with pytest.raises(TestbedError, match="/commonLabels"):
            template('--set-json=commonLabels={"app.kubernetes.io/part-of":"routers"}')
        assert "part-of: vyos-cluster" in template('--set-json=commonLabels={"example.com/team":"routers"}')

    def test_agents_are_updated_one_node_at_a_time(self, objects: list[dict[str, Any]]) -> None:
        strategy = one(objects, "DaemonSet")["spec"]["updateStrategy"]
        assert strategy == {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1}}

    def test_chart_version_change_restarts_no_pod(self, objects: list[dict[str, Any]]) -> None:
        for kind in ("DaemonSet", "Deployment"):
            labels = one(objects, kind)["spec"]["template"]["metadata"]["labels"]
            assert not {"helm.sh/chart", "app.kubernetes.io/version"} & set(labels)

    def test_custom_priority_class(self) -> None:
        made = render(*VALUES["full"])
        assert one(made, "PriorityClass")["metadata"]["name"] == "routers"
        assert one(made, "PriorityClass")["value"] == 1_000_000_000
        assert one(made, "DaemonSet")["spec"]["template"]["spec"]["priorityClassName"] == "routers"

    def test_operator_scheduling_values(self) -> None:
        values = '--set-json=operator.nodeSelector={"role":"infra"},operator.tolerations=[{"operator":"Exists"}]'
        pod = one(render(values), "Deployment")["spec"]["template"]["spec"]
        assert (pod["nodeSelector"], pod["tolerations"]) == ({"role": "infra"}, [{"operator": "Exists"}])


class TestEnvironment:
    """The processes can parse the environment variables that the chart sets."""

    def environ(self, container: dict[str, Any]) -> dict[str, str]:
        fields = {"spec.nodeName": "node1", "metadata.namespace": "from-the-pod", "metadata.name": "pod-1"}
        fields["metadata.uid"] = "5e0c"
        return {
            e["name"]: e["value"] if "value" in e else fields[e["valueFrom"]["fieldRef"]["fieldPath"]]
            for e in container["env"]
        }

    def test_kube_sync(self, containers: dict[str, Any]) -> None:
        settings = sync_settings.from_environment(self.environ(containers["kube-sync"]))
        assert settings == sync_settings.Settings("node1", "from-the-pod")

    def test_operator(self, containers: dict[str, Any]) -> None:
        settings = vyos_operator.settings.from_environment(self.environ(containers["operator"]))
        assert (settings.operator_namespace, settings.agent_namespace) == ("from-the-pod", AGENT_NAMESPACE)
        port = containers["operator"]["ports"][0]["containerPort"]
        assert settings.liveness_port == port

    @pytest.mark.parametrize(("values", "protects"), [((), True), (VALUES["minimal"], False)])
    def test_operator_protects_the_last_member(self, values: tuple[str, ...], protects: bool) -> None:
        (container,) = one(render(*values), "Deployment")["spec"]["template"]["spec"]["containers"]
        assert vyos_operator.settings.from_environment(self.environ(container)).protect_last_member == protects

    def test_heartbeat(self, containers: dict[str, Any]) -> None:
        environ = self.environ(containers["heartbeat"])
        arguments = [a.replace("$(NODE_NAME)", environ["NODE_NAME"]) for a in containers["heartbeat"]["args"]]
        options = command_line.parse(arguments)
        assert (options.node, options.control_gid) == ("node1", 65532)
        assert environ.keys() == {"NODE_NAME", "POD_UID", "LOG_LEVEL", "LOG_FORMAT"}

    def test_both_containers_use_the_same_control_socket(
        self, containers: dict[str, Any], pods: dict[str, Any]
    ) -> None:
        environ = self.environ(containers["kube-sync"])
        arguments = containers["heartbeat"]["args"]
        assert f"--control={environ['CONTROL_SOCKET']}" in arguments
        assert f"--control-gid={containers['kube-sync']['securityContext']['runAsGroup']}" in arguments
        assert pods["DaemonSet"]["securityContext"]["supplementalGroups"] == [65532]
        assert containers["heartbeat"]["livenessProbe"]["exec"]["command"][-1] == environ["CONTROL_SOCKET"]
        assert MALLOC.items() <= environ.items(), "the benchmarks were measured with these settings"

    def test_custom_host_paths(self) -> None:
        pod = one(render(*VALUES["full"]), "DaemonSet")["spec"]["template"]["spec"]
        host_paths = {v["hostPath"]["path"] for v in pod["volumes"] if "hostPath" in v}
        assert host_paths == {"/run/x", "/var/y", "/etc/z", "/run/dbus", "/run/systemd/units"}
        heartbeat, sync = pod["containers"]
        assert "--control=/run/x/control.sock" in heartbeat["args"]
        assert "--state=/var/y" in heartbeat["args"]
        assert "--hooks=/etc/z" in heartbeat["args"]
        assert self.environ(sync)["CONTROL_SOCKET"] == "/run/x/control.sock"

    @pytest.mark.threat("AGENT-18", "EDITOR-1")
    @pytest.mark.parametrize("values", [(), ("--set=agents.hostServices=false",)], ids=["defaults", "short form"])
    def test_systemd_socket_is_not_mounted_without_host_services(self, values: tuple[str, ...]) -> None:
        pod = one(render(*values), "DaemonSet")["spec"]["template"]["spec"]
        assert {v["name"] for v in pod["volumes"]} == {"run", "state", "systemd-units", "token"}
        assert {m["name"] for m in pod["containers"][0]["volumeMounts"]} == {"run", "state", "systemd-units"}
        assert not [a for a in pod["containers"][0]["args"] if a.startswith("--hooks")]
        assert "--host-services=" in pod["containers"][0]["args"], "no unit is allowed"
        assert not [c["name"] for c in pod["containers"] if "appArmorProfile" in c["securityContext"]]


class TestNamespaces:
    def test_agents_namespace_is_privileged(self, objects: list[dict[str, Any]]) -> None:
        namespace = one(objects, "Namespace")["metadata"]
        assert namespace["name"] == AGENT_NAMESPACE
        assert namespace["labels"]["pod-security.kubernetes.io/enforce"] == "privileged"
        assert one(objects, "DaemonSet")["metadata"]["namespace"] == AGENT_NAMESPACE
        assert one(objects, "Deployment")["metadata"]["namespace"] == RELEASE_NAMESPACE

    def test_agents_and_operator_need_different_namespaces(self) -> None:
        with pytest.raises(TestbedError, match=r"agents\.namespace"):
            template(f"--set=agents.namespace={RELEASE_NAMESPACE}")

    def test_references_follow_custom_names(self) -> None:
        values = "agents.namespace=routers,fullnameOverride=ha,crds.enabled=false"
        text = template(f"--set={values},remoteControl.enabled=true", namespace="ops")
        assert AGENT_NAMESPACE not in text
        assert "system:serviceaccount:routers:ha-agent" in text
        assert "kubernetes.io/metadata.name: routers" in text
        for manifest in yaml.load_all(text, yaml.CSafeLoader):
            for subject in (manifest or {}).get("subjects", []):
                known = {("routers", "ha-agent"), ("ops", "ha-operator"), ("ops", "ha-test"), ("ops", "ha-uninstall")}
                assert (subject["namespace"], subject["name"]) in known


@pytest.mark.threat("AGENT-4")
def test_policy_and_agent_have_the_same_maximum_epoch_step(objects: list[dict[str, Any]]) -> None:
    expressions = [
        v["expression"] for v in one(objects, "ValidatingAdmissionPolicy", f"{AGENT}-status")["spec"]["validations"]
    ]
    (rule,) = (e for e in expressions if "n.epoch - o.epoch" in e)
    assert f"n.epoch - o.epoch <= {status_entries.EPOCH_STEP_MAX})" in rule
    assert rule.rstrip().endswith(f": n.epoch <= {status_entries.EPOCH_STEP_MAX})")


class TestValues:
    def test_unknown_values_are_refused(self) -> None:
        parents = [
            *("", "crds.", "policy.", "remoteControl."),
            *("metrics.", "metrics.dashboard.", "metrics.networkPolicy."),
            *("operator.", "operator.image.", "operator.services."),
            *("agents.", "agents.image.", "agents.paths.", "agents.priorityClass."),
            *("agents.heartbeat.", "agents.kubeSync.", "agents.kubeSync.resources."),
        ]
        with pytest.raises(TestbedError) as caught:
            template(*(f"--set={parent}x=1" for parent in parents))
        rejected = re.findall("at '(.*)': additional properties 'x' not allowed", str(caught.value))
        assert sorted(rejected) == sorted(f"/{parent}".replace(".", "/").rstrip("/") for parent in parents)

    @pytest.mark.parametrize(
        "places",
        [
            {
                "/operator/replicas": "operator.replicas=0",
                "/operator/image/pullPolicy": "operator.image.pullPolicy=Sometimes",
                "/operator/logFormat": "operator.logFormat=xml",
                "/operator/healthPort": "operator.healthPort=80",
                "/operator/healthAddress": "operator.healthAddress=127.0.0.1",
                "/agents/kubeSync/metricsAddress": "agents.kubeSync.metricsAddress=eth0",
                "/metrics/networkPolicy/from/0": "metrics.networkPolicy.from[0].namespace=monitoring",
                "/metrics/dashboard/labels/x": "metrics.dashboard.labels.x=1",
                "/agents/kubeSync/healthPort": "agents.kubeSync.healthPort=70000",
                "/agents/namespace": "agents.namespace=Agents",
                "/agents/maxUnavailable": "agents.maxUnavailable=0",
                "/agents/terminationGracePeriodSeconds": "agents.terminationGracePeriodSeconds=1",
                "/agents/paths/run": "agents.paths.run=run",
                "/agents/priorityClass/name": "agents.priorityClass.create=true",
                "/agents/priorityClass/value": "agents.priorityClass.value=2000000000",
                "/agents/logLevel": "agents.logLevel=LOUD",
                "/agents/tolerations/0/operator": "agents.tolerations[0].operator=Maybe",
            },
            {
                "/operator/healthAddress": "operator.healthAddress=pod",
                "/commonLabels/helm.sh~1chart": r"commonLabels.helm\.sh/chart=x",
                "/commonLabels/pod-security.kubernetes.io~1warn": r"commonLabels.pod-security\.kubernetes\.io/warn=x",
                "/agents/maxUnavailable": "agents.maxUnavailable=0%",
            },
        ],
        ids=len,
    )
    def test_invalid_values_are_named(self, places: dict[str, str]) -> None:
        """One run of helm names all invalid values. Other values for the same places need another run."""
        with pytest.raises(TestbedError) as caught:
            template(*(f"--set={values}" for values in places.values()))
        assert [place for place in places if f"at '{place}'" not in str(caught.value)] == []

    @pytest.mark.parametrize("value", ["2", "10%"])
    def test_max_unavailable(self, value: str) -> None:
        strategy = one(render(f"--set=agents.maxUnavailable={value}"), "DaemonSet")["spec"]["updateStrategy"]
        assert str(strategy["rollingUpdate"]["maxUnavailable"]) == value


def test_sidecar_injection_can_be_turned_off_for_every_hook() -> None:
    values = ("operator.podAnnotations.inject=never", "operator.podLabels.inject=false", "commonLabels.team=net")
    rendered = yaml.load_all(
        template("--set=uninstallHooks=true", *(f"--set-string={value}" for value in values)), yaml.CSafeLoader
    )
    workloads = [manifest for manifest in rendered if manifest and manifest["kind"] in ("Deployment", "Job", "Pod")]
    pods = [workload["spec"].get("template", workload)["metadata"] for workload in workloads]
    assert sorted(pod["labels"]["app.kubernetes.io/component"] for pod in pods) == ["operator", "test", "uninstall"]
    for pod in pods:
        assert pod["annotations"]["inject"] == "never"
        assert (pod["labels"]["inject"], pod["labels"]["team"]) == ("false", "net")
