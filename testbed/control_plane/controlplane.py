"""Command lines of the control plane's programs, for the testbed and for an API server without nodes."""

from pathlib import Path

from testbed.control_plane.pki import Pki

SERVICE_NETWORKS = "10.96.0.0/16,fd00:96::/112"
SERVICE_API = "10.96.0.1"  # the first address of the range: the Service `kubernetes`
API_NAMES = tuple("DNS:kubernetes" + tail for tail in ("", ".default", ".default.svc", ".default.svc.cluster.local"))
WITHOUT_NODES = "garbage-collector-controller,namespace-controller,serviceaccount-controller"
"""The controllers for owner references and namespaces. Running all controllers would take 100 MB more."""


def etcd(data: Path, client_port: int, peer_port: int) -> list[str]:
    """Return the command line of etcd, which listens only on loopback."""
    client, peer = f"http://127.0.0.1:{client_port}", f"http://127.0.0.1:{peer_port}"
    return [
        "etcd", "--name=testbed", f"--data-dir={data}", "--log-level=warn",
        "--unsafe-no-fsync",  # the data need not survive a power cut
        f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=testbed={peer}",
    ]  # fmt: skip


def kube_apiserver(pki: Pki, *, etcd_port: int, bind: str, port: int, advertise: str) -> list[str]:
    """Return the command line of an API server with RBAC, the default admission plugins and ServiceAccounts."""
    return [
        "kube-apiserver", f"--etcd-servers=http://127.0.0.1:{etcd_port}",
        f"--bind-address={bind}", f"--secure-port={port}", f"--advertise-address={advertise}",
        f"--tls-cert-file={pki.crt('apiserver')}", f"--tls-private-key-file={pki.key('apiserver')}",
        f"--client-ca-file={pki.crt('ca')}",
        # the API server uses this certificate for kubectl logs and exec
        f"--kubelet-client-certificate={pki.crt('apiserver-kubelet-client')}",
        f"--kubelet-client-key={pki.key('apiserver-kubelet-client')}",
        f"--kubelet-certificate-authority={pki.crt('ca')}", "--kubelet-preferred-address-types=InternalIP",
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
        f"--service-account-signing-key-file={pki.key('sa')}",
        f"--service-account-key-file={pki.folder / 'sa.pub'}",
        f"--service-cluster-ip-range={SERVICE_NETWORKS}", "--authorization-mode=Node,RBAC",
        "--enable-admission-plugins=NodeRestriction", "--allow-privileged=true",
        # the same CA signs all client certificates, so the front proxy is identified by its name
        f"--requestheader-client-ca-file={pki.crt('ca')}", "--requestheader-allowed-names=front-proxy-client",
        "--requestheader-username-headers=X-Remote-User", "--requestheader-group-headers=X-Remote-Group",
        "--requestheader-extra-headers-prefix=X-Remote-Extra-",
        f"--proxy-client-cert-file={pki.crt('front-proxy-client')}",
        f"--proxy-client-key-file={pki.key('front-proxy-client')}",
        "--profiling=false",
    ]  # fmt: skip


def kube_controller_manager(pki: Pki, conf: Path, *, controllers: str = "*", grace_s: int = 50) -> list[str]:
    """Return the controller manager's command line. Start it after /readyz succeeds: it exits if RBAC is not ready."""
    return [
        "kube-controller-manager", f"--kubeconfig={conf}", f"--controllers={controllers}",
        "--secure-port=0", "--profiling=false", "--allocate-node-cidrs=false",
        "--leader-elect=false",  # there is only one; with leader election, it would exit when the API server is down
        f"--node-monitor-grace-period={grace_s}s",  # a node that is silent for this time becomes NotReady
        # Use one identity for all controllers: separate tokens take 6 s at the start
        "--use-service-account-credentials=false",
        f"--service-account-private-key-file={pki.key('sa')}", f"--root-ca-file={pki.crt('ca')}",
        f"--cluster-signing-cert-file={pki.crt('ca')}", f"--cluster-signing-key-file={pki.key('ca')}",
    ]  # fmt: skip


def kube_scheduler(conf: Path) -> list[str]:
    """Return the scheduler's command line. Start it after /readyz succeeds, like the controller manager."""
    return ["kube-scheduler", f"--kubeconfig={conf}", "--secure-port=0", "--profiling=false", "--leader-elect=false"]
