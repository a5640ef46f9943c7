"""The error for an API server that cannot be reached."""

import asyncio
import logging
import socket

import lightkube
import pytest
from lightkube.config.models import Cluster, User

from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem
from vyos_agent.kube_sync.state import Attempts


def test_error_names_the_address() -> None:
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        server = f"https://127.0.0.1:{closed_port.getsockname()[1]}"
        config = lightkube.KubeConfig.from_one(cluster=Cluster(server=server), user=User()).get()
        assert config is not None
        with pytest.raises(ApiProblem, match=server):
            asyncio.run(Api(config, "agents", "node1").apply_status("edge", "test", {}))


def test_each_error_of_an_outage_is_one_warning(caplog: pytest.LogCaptureFixture) -> None:
    """The first error is only that of the broken connection. The following ones have the cause."""
    caplog.set_level("DEBUG")
    attempts = Attempts(logging.getLogger(__name__), "problem")
    errors = ["ReadError", *["ConnectError", "403 Forbidden"] * 10]
    for text in errors:
        attempts.failed(ApiProblem(text, None))
    warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert warnings == [f"problem: {text}" for text in errors[:3]]
    assert len(caplog.records) == len(errors)

    attempts.worked()
    attempts.failed(ApiProblem("ReadError", None))
    assert caplog.records[-1].levelname == "WARNING"


def test_errors_with_changing_texts_do_not_fill_the_log(caplog: pytest.LogCaptureFixture) -> None:
    attempts = Attempts(logging.getLogger(__name__), "problem")
    for number in range(100):
        attempts.failed(ApiProblem(f"request {number} has failed", 500))
    assert 0 < sum(record.levelname == "WARNING" for record in caplog.records) < 10
