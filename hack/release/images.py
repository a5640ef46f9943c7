"""Builds the images for any architecture, without root, a container engine or emulation.

An image is a base, two layers with the virtual environment (environment.py), and the settings of its Dockerfile's last
stage. The same sources and base give the same digest.
"""

import json
import re
import shlex
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path

from hack.release import bases, oci
from testbed.containers import environment
from testbed.containers.images import DOCKERFILES, IMAGES
from testbed.paths import REPO
from testbed.shell import run, step

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
"""Architectures of the images, and their names in `uname -m`."""


class Builder:
    """Builds images in the empty directory `work`."""

    def __init__(self, work: Path, architectures: Iterable[str], base_image: str) -> None:
        """Fetch the base images. Without `base_image`, create them from Debian's packages."""
        self._work = work
        self._compiler = bases.find_compiler(work / "compiler")
        self.bases = {architecture: self._base(architecture, base_image) for architecture in sorted(architectures)}

    def build(self, labels: Mapping[str, str]) -> dict[str, Path]:
        """Build "operator" and "agent" from the working tree, and return the OCI layout of each."""
        run(sys.executable, "-m", "hatchling", "build", "--target=wheel", f"--directory={self._work}")
        environment.add_project(self._work / "project", next(self._work.glob("*.whl")), self._compiler)
        project = oci.layer(self._work / "project")
        for name in DOCKERFILES:
            images = [self._image(name, architecture, project, labels) for architecture in self.bases]
            oci.write(self._work / name, IMAGES[name], images)
        return {name: self._work / name for name in DOCKERFILES}

    def _base(self, architecture: str, reference: str) -> bases.Base:
        folder = self._work / f"base-{architecture}"
        with step(f"base image for {architecture} from {reference or 'Debian packages'}"):
            if reference:
                base = bases.pull(folder, architecture, reference)
                return bases.with_bytecode(base, self._work / f"bytecode-{architecture}", self._compiler)
            return bases.from_debian(folder, architecture, self._compiler)

    def _image(self, name: str, architecture: str, project: oci.Layer, labels: Mapping[str, str]) -> oci.Image:
        with step(f"image {name} for {architecture}"):
            base, root = self.bases[architecture], self._work / f"{name}-{architecture}"
            lock = REPO / f"requirements/{name}.lock"
            environment.create(root, base.python, MACHINES[architecture], lock, self._compiler)
            config = settings(REPO / DOCKERFILES[name], base.image.config.get("Env") or [])
            config["Labels"] |= labels
            return oci.Image(architecture, [*base.image.layers, oci.layer(root), project], config)


def last_stage(dockerfile: Path) -> list[tuple[str, str]]:
    """Return the instructions after a Dockerfile's last FROM, each with its arguments."""
    stage = re.split(r"(?m)^FROM .*\n", dockerfile.read_text())[-1]
    return re.findall(r"(?m)^([A-Z]+) (.*)", stage.replace("\\\n", " "))


def settings(dockerfile: Path, base_variables: list[str]) -> oci.Json:
    """Return the image configuration that a Dockerfile's last stage sets. Variables have the form NAME=VALUE."""
    stage = dict(last_stage(dockerfile))
    variables = {variable.partition("=")[0]: variable for variable in [*base_variables, *shlex.split(stage["ENV"])]}
    return {
        "Env": list(variables.values()),
        "User": stage["USER"],
        "Entrypoint": json.loads(stage.get("ENTRYPOINT", "[]")),
        "Labels": dict(label.split("=", 1) for label in shlex.split(stage["LABEL"])),
    }
