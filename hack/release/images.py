"""The released images: one OCI archive each, for all architectures.

Everything comes from the last stage of the project's Dockerfiles, except for the virtual environment (environment.py).
That stage runs no command, so that no emulation is needed.
"""

import re
from dataclasses import dataclass
from pathlib import Path

from hack.release.archives import pack
from testbed import debian
from testbed.containers import environment
from testbed.containers.images import DOCKERFILES, LABEL, buildah
from testbed.paths import REPO
from testbed.shell import CAGE, TestbedError, run, step

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
"""Architectures of the images, and their names in `uname -m`."""
_PACKAGES = ["base-files", "base-passwd", "ca-certificates", "coreutils", "dash", "python3"]
_PYTHON = """
container=$("$@" from --pull-never "$0")
root=$("$@" mount "$container")
for folder in /usr/local/bin /usr/bin; do
  if [ -L "$root$folder/python3" ]; then echo "$folder/$(basename "$(readlink "$root$folder/python3")")"; break; fi
done
"$@" rm "$container" >&2
"""


@dataclass(frozen=True)
class Base:
    """A base image in buildah's storage."""

    image: str  # its ID
    python: str  # path of its interpreter, for example /usr/bin/python3.11


class Builder:
    """Builds images in a storage of its own, so that no earlier build affects the result."""

    def __init__(self, work: Path, epoch: int, commit: str, reference: str) -> None:
        """Fetch the base images. Without a reference, create them from Debian packages."""
        self._work = work
        self._epoch = epoch
        self._commit = commit
        self._buildah = buildah(work / "storage")
        self.bases = {architecture: self._base(architecture, reference) for architecture in MACHINES}

    def archive(self, name: str, version: str, wheel: Path, out: Path) -> None:
        """Build an image for all architectures, and write it to the OCI archive `out`."""
        tag = f"localhost/vyos-cluster-{name}:{version}"
        built = [self._build(name, architecture, wheel) for architecture in MACHINES]
        layout = self._work / f"{name}-layout"
        self._run("manifest", "create", tag, *built)
        self._run("manifest", "push", "-q", "--all", "--format=oci", tag, f"oci:{layout}:{tag}")
        pack(layout, out, self._epoch)

    def _run(self, *arguments: str) -> str:
        return run(*CAGE, *self._buildah, *arguments).strip()

    def _base(self, architecture: str, reference: str) -> Base:
        with step(f"base image for {architecture}"):
            image = self._pull(architecture, reference) if reference else self._debian(architecture)
            return Base(image, self._python(image))

    def _pull(self, architecture: str, reference: str) -> str:
        try:
            image = self._run("pull", "-q", "--policy=always", f"--arch={architecture}", reference)
            pulled_architecture = self._run("inspect", "--type=image", "--format={{.OCIv1.Architecture}}", image)
            if pulled_architecture != architecture:
                raise TestbedError(f"the image is for {pulled_architecture}")
        except TestbedError as error:
            needed = " and ".join(MACHINES)
            raise TestbedError(
                f"BASE_IMAGE={reference} must be for {needed}: no image for {architecture}\n{error}"
            ) from None
        return image

    def _debian(self, architecture: str) -> str:
        tree = self._work / f"{architecture}.tar"
        debian.extract(tree, _PACKAGES, architecture)
        container = self._run("from", f"--arch={architecture}", "scratch")
        self._run("add", "-q", container, str(tree), "/")
        tree.unlink()
        path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        self._run("config", f"--arch={architecture}", f"--env={path}", container)
        return self._run("commit", "-q", "--rm", *self._same_each_time(), container)

    def _python(self, image: str) -> str:
        """Return the path of the interpreter in an image. It must have the version for which packages are installed."""
        path = run(*CAGE, "sh", "-euc", _PYTHON, image, *self._buildah).strip()
        if Path(path).name != environment.VERSION:
            raise TestbedError(
                f"the base image has {Path(path).name or 'no python3 in /usr/local/bin or /usr/bin'}, and .venv has "
                f"{environment.VERSION}; both must have the same version: change BASE_IMAGE, or run `make clean`, and "
                "then `make release` with PYTHON=..."
            )
        return path

    def _build(self, name: str, architecture: str, wheel: Path) -> str:
        with step(f"image {name} for {architecture}"):
            base, context = self.bases[architecture], self._work / f"{name}-{architecture}"
            lock = REPO / f"requirements/{name}.lock"
            environment.create(context / "dependencies", base.python, MACHINES[architecture], lock)
            environment.add_project(context / "build/new", wheel)
            dockerfile = self._work / f"{name}-{architecture}.Dockerfile"
            dockerfile.write_text(f"FROM {base.image}\n{last_stage(REPO / DOCKERFILES[name])}")
            options = ["--pull-never", f"--platform=linux/{architecture}", "--layers"]
            options += [f"--build-context={stage}={context / stage}" for stage in ("dependencies", "build")]
            options += [f"--label={LABEL}.revision={self._commit}", f"--file={dockerfile}"]
            return self._run("build", "-q", *self._same_each_time(), *options, str(context))

    def _same_each_time(self) -> tuple[str, ...]:
        return (f"--timestamp={self._epoch}", "--identity-label=false")


def last_stage(dockerfile: Path) -> str:
    """Return the instructions of a Dockerfile's last stage, without its FROM."""
    return re.split(r"(?m)^FROM .*\n", dockerfile.read_text())[-1]
