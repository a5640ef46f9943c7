"""A Service with foreign externalIPs is reported and rejected, with a real API server and the operator's process."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

import pytest

from chart import helm
from chart.stack import cluster, operator_process
from testbed.apiserver import CLUSTERS, ApiServer, Refused
from testbed.product import Manifest, group, manifest
from testbed.shell import TestbedError, wait

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long]

SERVICES = "/api/v1/namespaces/default/services"
FOREIGN, SHARED, SHARED6, LISTED = "198.51.100.1", "192.168.0.254", "2001:db8::7b", "2001:DB8:0::9"
SECRET = "only for this test"


def pair(name: str, address: str, **fields: object) -> Manifest:
    reference = {"secretKeyRef": {"name": name, "key": "secret"}}
    return manifest(name, group("g", ("node1", "node2"), address, **fields), preSharedSecret=reference)


def service(name: str, *addresses: str) -> Manifest:
    spec = {"ports": [{"port": 80}], "externalIPs": addresses}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "default"}, "spec": spec}


def admitted(api: ApiServer, *addresses: str) -> bool:
    try:
        return bool(api.request("POST", f"{SERVICES}?dryRun=All", service("new", *addresses)))
    except Refused as error:
        if "spec.externalIPs" not in str(error):
            raise
        return False


def degraded(api: ApiServer, name: str) -> str:
    conditions = api.get(f"{CLUSTERS}/{name}").get("status", {}).get("conditions", ())
    return next((condition["message"] for condition in conditions if condition["type"] == "Degraded"), "")


@pytest.mark.threat("TENANT-3")
@pytest.mark.usefixtures("agents")
def test_foreign_external_ips_are_reported_and_rejected(apiserver: ApiServer, tmp_path: Path) -> None:
    api, values = apiserver, f"--set=policy.restrictExternalIPs=true,policy.allowedExternalIPs={{{LISTED}}}"
    policy = helm.render(values, "--show-only=templates/external-ips-policy.yaml")
    (container,) = helm.one(helm.render(values), "Deployment")["spec"]["template"]["spec"]["containers"]
    environment = {entry["name"]: entry["value"] for entry in container["env"] if "EXTERNAL" in entry["name"]}

    def delete(*objects: Manifest) -> None:
        api.kubectl("delete", "--ignore-not-found", "-f-", stdin="".join(map(json.dumps, objects)))

    with contextlib.ExitStack() as stack:
        stack.callback(helm.apply, api, *helm.render("--show-only=templates/external-ips-policy.yaml"))
        stack.callback(delete, *policy, service("honest"), service("thief"))
        delete(*policy)
        stack.enter_context(operator_process(api, tmp_path / "operator.log", **environment))
        stack.enter_context(cluster(api, pair("gateway", f"{SHARED}/24/eth0", connectionSync={}), SECRET))
        wait(lambda: degraded(api, "gateway"), 40, "the status")
        helm.apply(api, service("honest", SHARED, SHARED6, LISTED.lower()), service("thief", SHARED, FOREIGN))
        wait(lambda: f"default/thief ({FOREIGN})" in degraded(api, "gateway"), 30, "the report")

        helm.apply(api, *policy)
        wait(lambda: not admitted(api, FOREIGN), 30, "the policy")
        delete(*policy)  # with a ConfigMap as its parameter, the policy would not work a second time
        wait(lambda: admitted(api, FOREIGN), 30, "the end of the policy")
        helm.apply(api, *policy)
        wait(lambda: not admitted(api, SHARED6) and admitted(api, SHARED), 30, "the policy")

        stack.enter_context(cluster(api, pair("plain", f"{SHARED6}/64/eth0"), SECRET))
        wait(lambda: admitted(api, SHARED, SHARED6.upper(), "2001:db8::9"), 30, "the address of the second cluster")
        wait(lambda: "default/honest" not in degraded(api, "gateway"), 30, "the report to omit that address")
        assert "default/thief" not in wait(lambda: degraded(api, "plain"), 30, "the status"), "it is not a gateway"
        assert admitted(api)
        for address in (FOREIGN, "198.051.100.1", f"::ffff:{FOREIGN}", "192.168.0.25"):
            assert not admitted(api, SHARED, address)

        helm.apply(api, service("thief", FOREIGN))  # it may keep what it has
        with pytest.raises(TestbedError, match=r"spec\.externalIPs: 198\.51\.100\.2"):
            helm.apply(api, service("thief", FOREIGN, "198.51.100.2"))
        delete(service("thief"))
        wait(lambda: "default/" not in degraded(api, "gateway"), 30, "the end of the report")


@pytest.mark.threat("TENANT-3")
@pytest.mark.usefixtures("agents")
def test_by_default_only_a_gateway_restricts_external_ips(apiserver: ApiServer, tmp_path: Path) -> None:
    api = apiserver
    old_service = service("old", FOREIGN)
    with contextlib.ExitStack() as stack:
        stack.callback(api.kubectl, "delete", "-f-", stdin=json.dumps(old_service))
        wait(lambda: admitted(api, FOREIGN), 30, "the end of an earlier test's policy")
        helm.apply(api, old_service)
        stack.enter_context(operator_process(api, tmp_path / "operator.log"))
        stack.enter_context(cluster(api, pair("plain", f"{SHARED6}/64/eth0"), SECRET))
        with cluster(api, pair("gateway", f"{SHARED}/24/eth0", connectionSync={}), SECRET):
            wait(lambda: not admitted(api, FOREIGN) and admitted(api, SHARED, SHARED6), 40, "the restriction")
            old_service["spec"]["ports"] = [{"port": 81}]
            helm.apply(api, old_service)
        wait(lambda: admitted(api, FOREIGN), 30, "the end of the restriction, although a cluster is left")


def test_allowed_external_ips_must_be_addresses() -> None:
    with pytest.raises(TestbedError, match="/policy/allowedExternalIPs/0"):
        helm.template("--set=policy.allowedExternalIPs={198.51.100.0/24}")
