"""The registry to which skopeo pushes the images, and helm the chart."""

import hashlib
import re
import tempfile
from dataclasses import dataclass
from pathlib import Path

from hack.release import oci
from testbed.containers.images import DOCKERFILES, VERSION
from testbed.shell import TestbedError, run, step

# Container runtimes take a first component without a dot or a port for a user of their default registry
_HOST = r"localhost|[\w-]+(\.[\w-]+)+|[\w.-]+:\d+"
_PATH = r"(/[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*)*"
_TIMEOUT_S = 60


@dataclass(frozen=True)
class Registry:
    """A path in a registry, as HOST[:PORT][/PATH]."""

    path: str
    plain_http: bool = False

    def __post_init__(self) -> None:
        if not re.fullmatch(f"({_HOST}){_PATH}", self.path):
            problem = f"REGISTRY={self.path} is not valid" if self.path else "REGISTRY is missing"
            raise TestbedError(f"{problem}; set REGISTRY=HOST[:PORT][/PATH], or see docs/install.md#without-a-registry")

    @property
    def chart(self) -> str:
        """The chart's repository."""
        return f"{self.path}/vyos-cluster"

    def repository(self, name: str) -> str:
        """Return the repository of the image "operator" or "agent"."""
        return f"{self.path}/vyos-cluster-{name}"

    def check_access(self, *other_repositories: str) -> None:
        """Raise TestbedError unless an empty image without a tag can be pushed to the images' repositories and these.

        Reading would prove nothing: many registries let everyone read, and deny it for a repository that is new.
        """
        with tempfile.TemporaryDirectory() as folder:
            layout = Path(folder)
            oci.write(layout, "empty", [oci.Image("amd64", [oci.layer(layout)], {})])
            for repository in (*map(self.repository, DOCKERFILES), *other_repositories):
                try:
                    self._copy(layout, f"{repository}@{oci.digest(layout)}", _TIMEOUT_S)
                except TestbedError as error:
                    raise TestbedError(f"cannot push to {repository}; {self._push_advice(error)}\n{error}") from None

    def _push_advice(self, error: TestbedError) -> str:
        # Outside a login session, skopeo looks for logins in /run/containers, which may be only root's.
        if "auth.json: permission denied" in str(error):
            return "skopeo cannot read its logins: run `export XDG_RUNTIME_DIR=$(mktemp -d)`, and try again"
        return (
            f"check REGISTRY, log in with `skopeo login {self._host}` or `docker login`, "
            "or set PLAIN_HTTP=1 if it has no TLS"
        )

    def has_chart(self) -> bool:
        """Return whether this version of the chart is published. Raises TestbedError if helm has no access."""
        try:
            self._helm("show", "chart", f"oci://{self.chart}", f"--version={VERSION}")
        except TestbedError as error:
            if f"{VERSION}: not found" in str(error):
                return False
            raise TestbedError(
                f"helm cannot read {self.chart}; log in with `helm registry login {self._host}`\n{error}"
            ) from None
        return True

    def push_image(self, name: str, layout: Path, tag: str) -> None:
        """Push all architectures of an image. It keeps its digest."""
        with step(f"push {self.repository(name)}:{tag}"):
            self._copy(layout, f"{self.repository(name)}:{tag}")

    def push_chart(self, archive: Path) -> None:
        with step(f"push oci://{self.chart}:{VERSION}"):
            self._helm("push", str(archive), f"oci://{self.path}")

    def digests(self) -> str:
        """Return the digests of the published images and chart, with their repositories, in sha256sum's format."""
        lines = []
        for repository in (*map(self.repository, DOCKERFILES), self.chart):
            options = ["--raw", *["--tls-verify=false"] * self.plain_http]
            manifest = run("skopeo", "inspect", *options, f"docker://{repository}:{VERSION}", timeout_s=_TIMEOUT_S)
            lines.append(f"{hashlib.sha256(manifest.encode()).hexdigest()}  {repository}\n")
        return "".join(lines)

    @property
    def _host(self) -> str:
        return self.path.partition("/")[0]

    def _copy(self, layout: Path, reference: str, timeout_s: float | None = None) -> None:
        options = ["--all", "--preserve-digests", *["--dest-tls-verify=false"] * self.plain_http]
        run("skopeo", "copy", *options, f"oci:{layout}", f"docker://{reference}", timeout_s=timeout_s)

    def _helm(self, *arguments: str) -> None:
        run("helm", *arguments, *["--plain-http"] * self.plain_http, timeout_s=_TIMEOUT_S)
