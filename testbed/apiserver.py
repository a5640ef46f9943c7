"""An API server without nodes (etcd and kube-apiserver on loopback), for tests of CRDs, policies, operator and sync.

CEL, admission policies, RBAC, ServiceAccount tokens, server-side apply and watches work. No pods run. Garbage
collection and the deletion of namespaces need `controller_manager=True`; without it, namespaces stay `Terminating`.

    with apiserver() as api:
        api.kubectl("apply", "-f", "crds/vyosclusters.cluster.vyos.io.yaml")
        client = lightkube.Client(lightkube.KubeConfig.from_file(api.kubeconfig))
"""

import contextlib
import http.client
import json
import os
import shutil
import ssl
import subprocess
import tempfile
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from testbed.control_plane import controlplane
from testbed.control_plane.pki import Pki, control_plane_pki
from testbed.ports import reserve_port
from testbed.programs.bins import bins, etcd_program
from testbed.shell import TestbedError, run, scaled, wait

CLUSTERS = "/apis/cluster.vyos.io/v1alpha1/vyosclusters"
"""The path of all VyosClusters in the API."""
READY_S = 120.0  # normally 3 to 5 s; longer on a busy machine


class Refused(TestbedError):
    """An HTTP error of the API server: its code, and the text of the response."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"{code}: {text}")
        self.code = code


class ApiServer:
    """A running API server: `url`, `kubeconfig` (admin), `logs` (a directory), and kubeconfigs for other users."""

    def __init__(self, url: str, pki: Pki, *, kubeconfig: Path, logs: Path) -> None:
        self._idle: list[http.client.HTTPSConnection] = []
        self.url = url
        self.kubeconfig = kubeconfig
        self.logs = logs
        self.etcd_url = ""
        """Where clients reach etcd, if it runs on this machine's loopback."""
        self.ca_file = pki.crt("ca")
        self._pki = pki
        self.tls = ssl.create_default_context(cafile=str(self.ca_file))
        """For HTTPS clients of the admin."""
        self.tls.load_cert_chain(pki.crt("admin"), pki.key("admin"))
        # ignore HTTP proxy settings of this machine
        self._opener = urllib.request.build_opener(
            urllib.request.HTTPSHandler(context=self.tls), urllib.request.ProxyHandler({})
        )

    def kubectl(
        self, *arguments: str, stdin: str | None = None, kubeconfig: Path | None = None, timeout_s: float = 60
    ) -> str:
        """Run kubectl as the admin or with another kubeconfig, and return its output, or raise TestbedError."""
        program = str(bins() / "kubectl")
        env = {**os.environ, "NO_PROXY": "*"}
        config = f"--kubeconfig={kubeconfig or self.kubeconfig}"
        return run(program, config, *arguments, stdin=stdin, env=env, timeout_s=timeout_s)

    def request(self, method: str, path: str, body: object = None, content_type: str = "application/json") -> bytes:
        """Send a request as the admin, with a body as JSON, and return the response. Raises Refused or TestbedError."""
        data = None if body is None else json.dumps(body).encode()
        try:
            code, text = self._exchange(method, path, data, {"Content-Type": content_type})
        except (OSError, http.client.HTTPException) as error:
            raise TestbedError(f"{method} {path}: {error}") from error
        if code >= 400:
            raise Refused(code, text.decode())
        return text

    def _exchange(self, *request: Any) -> tuple[int, bytes]:
        """Send a request, and return the code and text of the response.

        Connections are reused, because a TLS handshake takes more processor time than most requests.
        """
        while self._idle:
            with contextlib.suppress(ConnectionError, ssl.SSLError):  # the API server has closed the idle connection
                return self._exchange_over(self._idle.pop(), *request)
        host = self.url.removeprefix("https://")
        return self._exchange_over(http.client.HTTPSConnection(host, timeout=30, context=self.tls), *request)

    def _exchange_over(self, connection: http.client.HTTPSConnection, *request: Any) -> tuple[int, bytes]:
        try:
            connection.request(*request)
            with connection.getresponse() as reply:
                text = reply.read()
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)
        return reply.status, text

    def __del__(self) -> None:
        while self._idle:
            self._idle.pop().close()

    def get(self, path: str, **query: str) -> Any:
        """Return the object or list at a path of the API.

        Use this in loops: it takes a few milliseconds of processor time, and kubectl a quarter of a second.
        """
        return json.loads(self.request("GET", f"{path}?{urllib.parse.urlencode(query)}"))

    def changes(self, path: str, since: str) -> list[Any]:
        """Return the watch events of a collection since a resourceVersion. Takes a second. Raises TestbedError."""
        lines = self.request("GET", f"{path}?watch=true&resourceVersion={since}&timeoutSeconds=1").splitlines()
        events = [json.loads(line) for line in lines]
        if any(event["type"] == "ERROR" for event in events):
            raise TestbedError(f"watch of {path}: {events}")
        return events

    def kubeconfig_as(self, user: str, *groups: str) -> Path:
        """Return a kubeconfig with a client certificate for a user. Its permissions come from RBAC."""
        name = "user-" + "".join(c if c.isalnum() else "-" for c in f"{user}-{'-'.join(groups)}")
        if not self._pki.conf(name).exists():
            self._pki.client(name, user, *groups)
            self._pki.kubeconfig(name, self.url, name)
        return self._pki.conf(name)

    def kubeconfig_with_token(self, token: str) -> Path:
        """Return a kubeconfig that authenticates with a token, such as one from `kubectl create token`."""
        handle, path = tempfile.mkstemp(dir=self._pki.folder, prefix="token-", suffix=".conf")
        login = "client-certificate: admin.crt, client-key: admin.key"
        with os.fdopen(handle, "w") as file:
            file.write(self.kubeconfig.read_text().replace(login, f"token: {token}"))
        return Path(path)

    def ready(self) -> bool:
        """Return True if /readyz answers with ok."""
        try:
            with self._opener.open(f"{self.url}/readyz", timeout=scaled(2)) as reply:
                return bool(reply.status == 200)
        except (urllib.error.URLError, OSError):
            return False


@contextlib.contextmanager
def apiserver(*, controller_manager: bool = False) -> Iterator[ApiServer]:
    """Run an API server, and optionally a controller manager, during a `with` block."""
    folder = Path(tempfile.mkdtemp(prefix="vyos-cluster-apiserver-"))
    processes: list[subprocess.Popen[bytes]] = []
    try:
        (folder / "log").mkdir()
        etcd_port = reserve_port()
        peer_port = reserve_port()
        port = reserve_port()
        names = ("IP:127.0.0.1", f"IP:{controlplane.SERVICE_API}", "DNS:localhost", *controlplane.API_NAMES)
        pki = control_plane_pki(folder / "pki", names=names, url=f"https://127.0.0.1:{port}")
        api = ApiServer(f"https://127.0.0.1:{port}", pki, kubeconfig=pki.conf("admin"), logs=folder / "log")

        def start(command: list[str]) -> None:
            program = etcd_program() if command[0] == "etcd" else bins() / command[0]
            with open(api.logs / f"{command[0]}.log", "wb") as log:
                # pdeathsig: if this Python process is killed, its children are killed too
                guarded = ["setpriv", "--pdeathsig=KILL", "--", str(program), *command[1:]]
                processes.append(subprocess.Popen(guarded, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

        api.etcd_url = f"http://127.0.0.1:{etcd_port}"
        start(controlplane.etcd(folder / "etcd", etcd_port, peer_port))
        bind = controlplane.kube_apiserver(pki, etcd_port=etcd_port, bind="127.0.0.1", port=port, advertise="127.0.0.1")
        start([*bind, "--endpoint-reconciler-type=none"])  # 1.37 rejects a loopback address as its Service's endpoint
        _wait_ready(api, processes)
        if controller_manager:
            start(controlplane.kube_controller_manager(pki, api.kubeconfig, controllers=controlplane.WITHOUT_NODES))
            wait(lambda: controllers_work(api), READY_S, f"the default ServiceAccount; logs were in {api.logs}")
        yield api
    finally:
        for process in reversed(processes):
            process.kill()  # not SIGTERM: the API server would wait a minute for its watches to end
        for process in processes:
            process.wait()
        shutil.rmtree(folder, ignore_errors=True)


def controllers_work(api: ApiServer) -> bool:
    """Return True if the controllers have created the default ServiceAccount."""
    try:
        return bool(api.get("/api/v1/namespaces/default/serviceaccounts/default"))
    except TestbedError:
        return False


def _wait_ready(api: ApiServer, processes: list[subprocess.Popen[bytes]]) -> None:
    def ready_or_dead() -> bool:
        return api.ready() or any(process.poll() is not None for process in processes)

    try:
        wait(ready_or_dead, READY_S, "/readyz of the API server")
        if any(process.poll() is not None for process in processes):
            raise TestbedError("etcd or kube-apiserver ended at once")
    except TestbedError as error:
        tails = "\n".join(f"--- {log.name}\n{log.read_text(errors='replace')[-1500:]}" for log in api.logs.iterdir())
        raise TestbedError(f"{error}\n{tails}") from None
