"""Run the documents' blocks that are marked `run: testbed`, on three routers under Kubernetes with the chart.

The chart is already installed, because its images have names that exist only on this machine. Each other page
therefore begins with the steps of docs/install.md after `helm install`.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from documents import reading
from documents.running import marked
from e2e.pages import HOW, SERVICES, START, begin, end, follow
from testbed.product import Product

pytestmark = pytest.mark.e2e
PAGES = [page for page in reading.pages() if marked(page, HOW)]


@pytest.mark.timeout(300, func_only=True)
@pytest.mark.parametrize("page", [p for p in PAGES if p != SERVICES])
def test_documented_commands_work(product: Product, page: str, tmp_path: Path) -> None:
    try:
        if page != START:
            begin(product, tmp_path / "page")
        follow(page, product, tmp_path / "page")
    finally:
        end(product)
