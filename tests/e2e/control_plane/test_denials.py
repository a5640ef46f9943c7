"""If Kubernetes denies a write or a pod, the conditions quote the API server."""

from __future__ import annotations

import pytest

from e2e.example_gateway import example
from testbed.gateway import NAME
from testbed.product import AGENTS_NAMESPACE, Product, secret_for

pytestmark = pytest.mark.e2e_long

ENFORCE = "pod-security.kubernetes.io/enforce"


def test_quota_of_config_maps(product: Product) -> None:
    kubectl, cluster = product.testbed.kubectl, example()
    product.apply(secret_for(cluster))
    kubectl("create", "quota", "small", "--hard=configmaps=1", f"-n{AGENTS_NAMESPACE}")
    try:
        with product.cluster(cluster, settle=False):
            product.wait_condition(NAME, "Programmed", "False", reason="WriteDenied", says="exceeded quota: small")
    finally:
        kubectl("delete", "quota", "small", f"-n{AGENTS_NAMESPACE}")


def test_pod_security_of_the_agents_namespace(product: Product) -> None:
    kubectl, cluster = product.testbed.kubectl, example()
    product.apply(secret_for(cluster))
    kubectl("label", "namespace", AGENTS_NAMESPACE, f"{ENFORCE}=baseline", "--overwrite")
    try:
        kubectl("delete", "pod", product.agent("node2"), f"-n{AGENTS_NAMESPACE}")
        with product.cluster(cluster, settle=False):
            product.wait_condition(NAME, "Degraded", says="violates PodSecurity")
    finally:
        kubectl("label", "namespace", AGENTS_NAMESPACE, f"{ENFORCE}=privileged", "--overwrite")
        product.wait_rollout()
