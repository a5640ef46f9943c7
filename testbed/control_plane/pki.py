"""Certificates and kubeconfig files, created with openssl. ECDSA keys take 10 ms each, RSA keys 300 ms.

Only for tests: one CA signs the certificates of servers, clients and the front proxy.
"""

from pathlib import Path

from testbed.shell import run

_DAYS = "3650"


class Pki:
    """A directory with `NAME.crt`, `NAME.key` and `NAME.conf` (kubeconfig) files. Its CA is created at once."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir(parents=True, exist_ok=True)
        folder.chmod(0o700)
        # The system's openssl configuration would add extensions such as CA:TRUE.
        (folder / "openssl.cnf").write_text("[req]\ndistinguished_name = dn\n[dn]\n")
        if not self.crt("ca").exists():
            usage = "keyUsage=critical,keyCertSign,cRLSign,digitalSignature"
            self._request("ca", "/CN=testbed-ca", "basicConstraints=critical,CA:TRUE", usage)

    def crt(self, name: str) -> Path:
        """Return the path of a certificate."""
        return self.folder / f"{name}.crt"

    def key(self, name: str) -> Path:
        """Return the path of a private key."""
        return self.folder / f"{name}.key"

    def conf(self, name: str) -> Path:
        """Return the path of a kubeconfig file."""
        return self.folder / f"{name}.conf"

    def server(self, name: str, subject: str, *alternative_names: str) -> None:
        """Create a server certificate. The names have the form `DNS:localhost` or `IP:127.0.0.1`."""
        self._sign(name, subject, "serverAuth", f"subjectAltName={','.join(alternative_names)}")

    def client(self, name: str, user: str, *groups: str) -> None:
        """Create a client certificate. Kubernetes reads the user and the groups from its subject."""
        self._sign(name, "".join(f"/O={group}" for group in groups) + f"/CN={user}", "clientAuth")

    def key_pair(self, name: str) -> None:
        """Create a key pair, NAME.key and NAME.pub, for ServiceAccount tokens."""
        run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", str(self.key(name)))
        run("openssl", "ec", "-in", str(self.key(name)), "-pubout", "-out", str(self.folder / f"{name}.pub"))

    def kubeconfig(self, name: str, url: str, user: str) -> Path:
        """Write NAME.conf, a kubeconfig for the API server at `url` with the client certificate of `user`."""
        # The paths are relative to the kubeconfig, so that the directory can be moved.
        self.conf(name).write_text(
            f"""apiVersion: v1
kind: Config
clusters: [{{name: testbed, cluster: {{server: "{url}", certificate-authority: ca.crt}}}}]
users: [{{name: {user}, user: {{client-certificate: {user}.crt, client-key: {user}.key}}}}]
contexts: [{{name: testbed, context: {{cluster: testbed, user: {user}}}}}]
current-context: testbed
"""
        )
        return self.conf(name)

    def _sign(self, name: str, subject: str, usage: str, *extensions: str) -> None:
        ca = ["-CA", str(self.crt("ca")), "-CAkey", str(self.key("ca"))]
        common = (
            "basicConstraints=critical,CA:FALSE",
            "keyUsage=critical,digitalSignature",
            f"extendedKeyUsage={usage}",
        )
        # Python 3.13 and later reject a chain without the authority key identifier.
        self._request(name, subject, *common, "authorityKeyIdentifier=keyid", *extensions, options=ca)

    def _request(self, name: str, subject: str, *extensions: str, options: list[str] | None = None) -> None:
        command = ["openssl", "req", "-x509", "-config", str(self.folder / "openssl.cnf"), "-days", _DAYS, "-nodes"]
        command += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-subj", subject]
        command += ["-keyout", str(self.key(name)), "-out", str(self.crt(name)), *(options or [])]
        for extension in ("subjectKeyIdentifier=hash", *extensions):
            command += ["-addext", extension]
        run(*command)


def control_plane_pki(folder: Path, *, names: tuple[str, ...], url: str) -> Pki:
    """Create the certificates of a control plane. `names` are those of the API server; `admin.conf` uses `url`."""
    pki = Pki(folder)
    pki.server("apiserver", "/CN=kube-apiserver", *names)
    pki.client("apiserver-kubelet-client", "kube-apiserver-kubelet-client", "system:masters")
    pki.client("front-proxy-client", "front-proxy-client")
    pki.client("admin", "admin", "system:masters")
    pki.key_pair("sa")
    pki.kubeconfig("admin", url, "admin")
    return pki
