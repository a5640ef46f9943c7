"""The base of the images: Python in the tested version, from Debian's packages or from another image."""

import io
import re
import shutil
import sys
import tarfile
from dataclasses import dataclass, replace
from pathlib import Path

from hack.release import oci
from testbed import debian
from testbed.containers import environment
from testbed.shell import TestbedError, run

_PACKAGES = "base-files,base-passwd,ca-certificates,coreutils,dash,python3"
_MERGED_USR = 'cd "$1" && mkdir -p usr/bin usr/sbin usr/lib && ln -s usr/bin usr/sbin usr/lib .'
# The packages' own scripts would need root and emulation. Vulnerability scanners read status.d.
_CONFIGURE = """set -e; cd "$1"
cp usr/share/base-passwd/passwd.master etc/passwd
cp usr/share/base-passwd/group.master etc/group
cat usr/share/ca-certificates/mozilla/*.crt >etc/ssl/certs/ca-certificates.crt
mkdir -p var/lib/dpkg/status.d
for deb in var/cache/apt/archives/*.deb; do
  dpkg-deb --field "$deb" >"var/lib/dpkg/status.d/$(dpkg-deb --field "$deb" Package)"
done
"""
_OF_THIS_MACHINE = ("dev", "etc/apt", "etc/hostname", "etc/resolv.conf", "var/cache", "var/lib/apt", "var/log")
_NOT_COMPILED = re.compile("/(site-packages|tests?)/")  # as in the Dockerfiles; some tests are invalid on purpose
_UNUSED = ("usr/share/info", "usr/share/locale", "usr/share/man")


@dataclass(frozen=True)
class Base:
    """A base image for one architecture."""

    image: oci.Image
    python: str  # path of its interpreter, for example /usr/bin/python3.11
    digest: str  # of its manifest if it was pulled, otherwise of its only layer


def from_debian(root: Path, architecture: str, compiler: str) -> Base:
    """Create a base from Debian's packages, in the new directory `root`."""
    options = [*debian.UNPACK, f"--architectures={architecture}"]
    options += [f"--include={_PACKAGES}", f"--setup-hook={_MERGED_USR}", f"--extract-hook={_CONFIGURE}"]
    run("mmdebstrap", *options, debian.SUITE, str(root), *debian.sources())
    run("rm", "-rf", *(str(root / path) for path in (*_OF_THIS_MACHINE, *_UNUSED)))
    environment.compile_modules(root, root / "usr/lib" / environment.VERSION, compiler)
    layer = oci.layer(root)
    return Base(oci.Image(architecture, [layer], {}), f"/usr/bin/{environment.VERSION}", layer.diff_id)


def pull(layout: Path, architecture: str, reference: str) -> Base:
    """Copy a base from a registry, or from oci:DIRECTORY. Raises TestbedError if it is not suitable."""
    source = reference if reference.startswith(("oci:", "oci-archive:")) else f"docker://{reference}"
    run("skopeo", "--override-os=linux", f"--override-arch={architecture}", "copy", source, f"oci:{layout}:base")
    image = oci.read(layout)
    if image.architecture != architecture:
        raise TestbedError(f"BASE_IMAGE={reference} is for {image.architecture}; use one that is for {architecture}")
    for layer in reversed(image.layers):
        with tarfile.open(fileobj=io.BytesIO(layer.content)) as archive:
            for path in (Path("/", name) for name in archive.getnames()):
                if path.match(f"bin/{environment.VERSION}"):
                    return Base(image, str(path), oci.digest(layout))
    raise TestbedError(f"BASE_IMAGE={reference} has no {environment.VERSION}; use one with this tested version")


def with_bytecode(base: Base, root: Path, compiler: str) -> Base:
    """Add a layer with the standard library's bytecode, unless the base has it. `root` is a new directory.

    python:3.11-slim has none, and a container cannot save any. Each program and each probe would compile its imports.
    """
    stdlib = root / Path(base.python).parents[1].relative_to("/") / "lib" / environment.VERSION
    sources = {}
    for layer in base.image.layers:
        with tarfile.open(fileobj=io.BytesIO(layer.content)) as archive:
            for entry in archive:
                path = root / entry.name
                if not entry.isfile() or not path.is_relative_to(stdlib) or ".." in Path(entry.name).parts:
                    continue
                if path.parent == stdlib / "asyncio/__pycache__":  # any run of Python leaves that of a few others
                    return base
                is_module = path.suffix == ".py" and not _NOT_COMPILED.search(entry.name)
                if is_module and (source := archive.extractfile(entry)):
                    sources[path] = source.read()
    for path, content in sources.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    environment.compile_modules(root, stdlib, compiler)
    for path in sources:
        path.unlink()
    return replace(base, image=replace(base.image, layers=[*base.image.layers, oci.layer(root)]))


def find_compiler(folder: Path) -> str:
    """Return an interpreter for this machine that writes the images' bytecode. It may be downloaded to `folder`."""
    if f"python{sys.version_info.major}.{sys.version_info.minor}" == environment.VERSION:
        return sys.executable
    if shutil.which("mmdebstrap"):
        debian.unpack(folder, environment.VERSION, debian.SUITE)
        return str(folder / "usr/bin" / environment.VERSION)
    run(environment.UV, "venv", "--no-project", f"--python={environment.RELEASE}", str(folder))
    return str(folder / "bin/python")
