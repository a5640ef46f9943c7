"""`helm test` with its real pod and permissions."""

from __future__ import annotations

import pytest

from testbed.product import NAME, NAMESPACE, Product

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(400, func_only=True)]


def test_helm_test_passes(product: Product) -> None:
    product.wait_rollout()
    product.testbed.helm("test", NAME, f"--namespace={NAMESPACE}")
