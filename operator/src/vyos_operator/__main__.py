"""The operator's process: reads the settings, starts kopf and the workers in one event loop, and stops them."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import sys
import threading
from typing import Any

import kopf
from kubernetes.aio.config import ConfigException

from vyos_api import __version__
from vyos_api.runtime import env_settings, log_format
from vyos_api.runtime.env_settings import SettingsError
from vyos_operator import handlers, logs
from vyos_operator.controllers.manager import Manager
from vyos_operator.http_server import ProcessHealth
from vyos_operator.kube import kube_client, resources
from vyos_operator.kube.cache import Cache
from vyos_operator.kube.election import Election
from vyos_operator.kube.kube_client import KubeClient
from vyos_operator.kube.watch_audit import WatchAudit
from vyos_operator.kube.workqueue import TemporaryError
from vyos_operator.metrics import OperatorMetrics
from vyos_operator.settings import Settings, from_environment

logger = logging.getLogger(__name__)

USAGE = """usage: vyos-cluster-operator [--help | --version]

Configures the agents of each VyosCluster, and writes its conditions and Events.

Settings are environment variables: OPERATOR_NAMESPACE and AGENT_NAMESPACE (required), POD_NAME, LIVENESS_PORT,
LIVENESS_ADDRESS, RESYNC_SECONDS, AUDIT_SECONDS, LOG_FORMAT (text or json), SERVICES_ENABLED, REPORT_EXTERNAL_IPS,
OWNER_LABELS and PROTECT_LAST_MEMBER (false or true), ALLOWED_EXTERNAL_IPS (separated by commas), AGENT_DAEMON_SET.
KUBERNETES_PORT_443_TCP_ADDR or else KUBERNETES_SERVICE_HOST, set by Kubernetes, is an address that no cluster may
share.
The operator uses the ServiceAccount of its pod, or KUBECONFIG.
"""
POLL_S = 2.0
"""The interval of the checks for a missing CRD, and for expired Leases."""
STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)
IDENTITY: Any = "vyos-cluster-operator"
"""kopf's name for this process. Its default is built from the user name, which a container may lack."""


def main() -> None:
    """Entry point of vyos-cluster-operator."""
    env_settings.handle_arguments(USAGE, sys.argv[1:])
    try:
        settings = from_environment(os.environ)
    except SettingsError as error:
        sys.exit(f"vyos-cluster-operator: {error}")
    logs.configure(settings.log_format)
    sys.excepthook = log_format.print_uncaught
    # Needed by `_cancel_at_signal`. The handlers that kopf installs would stop only a part of this process.
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    with contextlib.suppress(asyncio.CancelledError):
        asyncio.run(run(settings))
    logger.info("stopped")


async def run(settings: Settings) -> None:
    """Run the operator until SIGTERM or SIGINT cancels the task."""
    _cancel_at_signal()
    liveness = ProcessHealth()
    cache = Cache()
    manager = Manager(settings, cache)
    clusters = manager.clusters.watches.clusters.rows.values()
    metrics = OperatorMetrics(clusters, manager.services.assignments, lambda: len(manager.owner_labels.plan()))
    async with contextlib.AsyncExitStack() as stack:
        try:
            await stack.enter_async_context(
                liveness.served(settings.liveness_address, settings.liveness_port, metrics.page)
            )
        except OSError as error:
            address = settings.liveness_address
            port = settings.liveness_port
            name = "LIVENESS_ADDRESS" if address else "LIVENESS_PORT"
            place = f"{address} port {port}" if address else port
            sys.exit(f"vyos-cluster-operator: {name}: cannot listen on {place}: {error.strerror}")
        try:
            connection = kube_client.connect(await kube_client.configuration())
        except ConfigException as error:
            sys.exit(f"vyos-cluster-operator: found neither a ServiceAccount nor a kubeconfig to log in with: {error}")

        election = Election(connection, settings.operator_namespace, settings.instance)
        metrics.follow(lambda: election.leading)
        api = KubeClient(connection, cache, may_write=lambda: election.leading)
        stack.push_async_callback(api.close)
        logger.info("vyos-cluster-operator %s: agents in namespace %s", __version__, settings.agent_namespace)
        await _wait_for_crd(api)
        await _operate(
            settings, api=api, election=election, liveness=liveness, cache=cache, manager=manager, metrics=metrics
        )


async def _operate(
    settings: Settings,
    *,
    api: KubeClient,
    election: Election,
    liveness: ProcessHealth,
    cache: Cache,
    manager: Manager,
    metrics: OperatorMetrics,
) -> None:
    """Watch until cancelled. Once the cache is complete, compete for the Lease, and reconcile as the leader."""
    watches = handlers.by_operator(cache.watches, settings.agent_namespace)
    audit = WatchAudit(api, cache, liveness, cache.watches, every_s=settings.audit_s)

    async def resync() -> None:
        while True:
            await asyncio.sleep(settings.resync_s)
            manager.enqueue_all()

    async def expire_leases() -> None:
        while True:
            await asyncio.sleep(POLL_S)
            manager.clusters.watches.expire_leases()

    async def watch(namespace: str | None) -> None:
        await kopf.operator(
            registry=handlers.register(cache, watches[namespace], audit.relisted),
            identity=IDENTITY,
            clusterwide=namespace is None,
            namespaces=[] if namespace is None else [namespace],
            standalone=True,
        )
        raise RuntimeError("kopf has stopped watching")

    async with asyncio.TaskGroup() as group:
        group.create_task(resync())
        group.create_task(expire_leases())
        group.create_task(audit.run())
        for namespace in watches:
            group.create_task(watch(namespace))

        # This is not a task of the group, so that it releases the Lease before kopf stops. kopf then cancels all tasks
        # that were created after its start, including the one in which aiohttp sends the body of a request.
        await audit.complete()
        liveness.ready(lambda: audit.denial if election.connected else "cannot read its Lease: see the log")
        await election.lead(lambda: manager.lead(api, metrics.timed))


async def _wait_for_crd(api: KubeClient) -> None:
    """Wait until the API server serves VyosClusters, because kopf does not notice a CRD that is installed later."""
    logged = ""
    while True:
        try:
            if await api.serves_clusters():
                if logged:
                    logger.info("the API server now serves %s", resources.CLUSTERS.plural)
                return
            problem = f"the API server does not serve {resources.CLUSTERS.plural} yet (is the CRD installed?)"
        except TemporaryError as error:
            problem = str(error)
        if problem != logged:
            logger.warning("waiting: %s", problem)
            logged = problem
        await asyncio.sleep(POLL_S)


def _cancel_at_signal() -> None:
    """Cancel the current task at the first SIGTERM or SIGINT. Both must be blocked."""
    loop = asyncio.get_running_loop()
    task = asyncio.current_task()
    assert task is not None

    def wait() -> None:
        signal.sigwait(STOP_SIGNALS)
        loop.call_soon_threadsafe(task.cancel)

    threading.Thread(target=wait, name="signals", daemon=True).start()


if __name__ == "__main__":
    main()
