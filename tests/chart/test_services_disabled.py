"""With the chart's defaults, a Service of our class gets no address. Its author learns which value to set."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

import pytest

from chart import helm
from chart.stack import operator_process
from testbed.apiserver import ApiServer
from testbed.product import Manifest
from testbed.shell import TestbedError, wait
from vyos_api import names

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long, pytest.mark.usefixtures("agents")]

VALUE = "operator.services.enabled"


def service(namespace: str, name: str, balancer: str) -> Manifest:
    spec = {"type": "LoadBalancer", "loadBalancerClass": balancer, "ports": [{"port": 80}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": namespace}, "spec": spec}


def test_kubectl_prints_a_warning(apiserver: ApiServer) -> None:
    def warning(balancer: str) -> str:
        body = json.dumps(service("kube-public", "web", balancer))
        try:
            apiserver.kubectl("create", "--dry-run=server", "--warnings-as-errors", "-f-", stdin=body)
        except TestbedError as error:
            return str(error)
        return ""

    wait(lambda: VALUE in warning(names.LOAD_BALANCER_CLASS), 30, "the warning")
    assert "Forbidden" not in warning(names.LOAD_BALANCER_CLASS)
    assert not warning("example.com/other")


def test_operator_creates_an_event_with_its_default_permissions(apiserver: ApiServer, tmp_path: Path) -> None:
    services = [
        service("default", "other", "example.com/other"),
        service("default", "near", names.LOAD_BALANCER_CLASS),
        service("kube-public", "far", names.LOAD_BALANCER_CLASS),
    ]

    def warned() -> set[str]:
        events = apiserver.get("/apis/events.k8s.io/v1/namespaces/default/events")["items"]
        return {event["regarding"]["name"] for event in events if VALUE in event.get("note", "")}

    with contextlib.ExitStack() as stack:
        helm.apply(apiserver, *services)
        stack.callback(apiserver.kubectl, "delete", "-f-", stdin="".join(map(json.dumps, services)))
        stack.enter_context(operator_process(apiserver, tmp_path / "operator.log", REPORT_EXTERNAL_IPS="true"))
        wait(lambda: warned() == {"near", "far"}, 40, "the Events")
        assert VALUE in apiserver.kubectl("describe", "--namespace=default", "service/near")
