"""Only a 404 that names an object shows that it was deleted."""

import pytest
from kubernetes.aio import client, config

from chart import helm
from testbed.apiserver import apiserver as run_apiserver
from testbed.shell import wait
from vyos_operator.kube.kube_client import KubeClient
from vyos_operator.kube.workqueue import Outage

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long]


async def test_404_for_an_unknown_resource_is_retried_and_that_for_an_object_is_not() -> None:
    with run_apiserver() as server:
        credentials = client.Configuration(client_session_kwargs={"trust_env": False})
        await config.load_kube_config(str(server.kubeconfig), client_configuration=credentials, persist_config=False)
        api = KubeClient(client.ApiClient(credentials))
        try:
            assert not await api.serves_clusters()
            with pytest.raises(Outage):
                await api.cluster_exists("edge", "uid-1")
            with pytest.raises(Outage):
                await api.apply_status("edge", {"owners": ""}, "test")

            server.kubectl("apply", "--server-side", "-f", str(helm.CRD))
            wait(lambda: helm.served(server), 30, "VyosClusters to be served")
            assert not await api.cluster_exists("edge", "uid-1")
            await api.apply_status("edge", {"owners": ""}, "test")
        finally:
            await api.close()
