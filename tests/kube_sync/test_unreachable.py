"""The error for an API server that cannot be reached."""

import asyncio
import socket

import lightkube
import pytest
from lightkube.config.models import Cluster, User

from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem


def test_error_names_the_address() -> None:
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        server = f"https://127.0.0.1:{closed_port.getsockname()[1]}"
        config = lightkube.KubeConfig.from_one(cluster=Cluster(server=server), user=User()).get()
        assert config is not None
        with pytest.raises(ApiProblem, match=server):
            asyncio.run(Api(config, "agents", "node1").apply_status("edge", "test", {}))
