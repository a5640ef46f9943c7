"""The commands behind the Makefile's targets of the same names. Each checks what it needs before it builds."""

import argparse
import os
import platform
import sys
import tempfile
import time
from pathlib import Path

from hack.release import archives, chart, checks, cluster, deb, oci, provenance
from hack.release.images import MACHINES, Builder
from hack.release.registry import Registry
from testbed import commits
from testbed.containers.images import LABEL, VERSION
from testbed.paths import REPO
from testbed.shell import TestbedError, exit_code, progress, run, step

_CHART = f"vyos-cluster-{VERSION}.tgz"


def main() -> int:
    """Run a command and return its exit code."""
    commands = {"deb": _deb, "images": _images, "install": _install, "release": _release, "publish": _publish}
    parser = argparse.ArgumentParser(prog="release", description=__doc__)
    parser.add_argument("command", choices=commands)
    parser.add_argument("--dist", required=True, type=Path)
    parser.add_argument("--version", default=VERSION, help="fail unless the sources have this version")
    parser.add_argument("--base-image", default="", help="default: create it from Debian packages")
    parser.add_argument("--architectures", nargs="+", default=[platform.machine()])
    # A GitHub owner may have capitals, which the name of an image cannot have
    parser.add_argument("--registry", default="", type=lambda path: path.lower().rstrip("/"))
    parser.add_argument("--plain-http", type=int, default=0)
    parser.add_argument("--overwrite", type=int, default=0)
    parser.add_argument("--values", nargs="+", default=[])
    parser.add_argument("--builder", default="urn:vyos-cluster:unnamed-builder", help="URI of who runs this build")
    parser.add_argument("--source", default="", help="URL of the repository, for the images' label")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="vyos-cluster-") as work:
        return exit_code(arguments.command, lambda: commands[arguments.command](arguments, Path(work)), "interrupted")


def _deb(arguments: argparse.Namespace, work: Path) -> None:
    checks.tools("dh")
    for architecture in sorted(checks.architectures(arguments.architectures)):
        print(deb.build(work, architecture, arguments.dist, int(time.time())))


def _images(arguments: argparse.Namespace, work: Path) -> None:
    checks.tools(_base_tool(arguments))
    builder = Builder(work, checks.architectures(arguments.architectures), arguments.base_image)
    print(*_write_archives(builder.build({}), arguments.dist), sep="\n")


def _install(arguments: argparse.Namespace, work: Path) -> None:
    registry = Registry(arguments.registry, bool(arguments.plain_http))
    checks.tools("helm", "kubectl", "skopeo", _base_tool(arguments))
    architectures = checks.architectures(cluster.architectures(registry, arguments.values))
    registry.check_access()
    tags = {}
    for name, layout in Builder(work, architectures, arguments.base_image).build({}).items():
        # The tag changes with the content, so that the pods restart exactly then. _helpers.tpl knows its form.
        tags[name] = f"{VERSION}-build.{oci.digest(layout).removeprefix('sha256:')[:12]}"
        registry.push_image(name, layout, tags[name])
    cluster.install(registry, arguments.values, tags)


def _release(arguments: argparse.Namespace, work: Path) -> None:
    registry = Registry(arguments.registry) if arguments.registry else None
    _check_release(arguments)
    _build_release(arguments, work, registry)


def _publish(arguments: argparse.Namespace, work: Path) -> None:
    registry = Registry(arguments.registry, bool(arguments.plain_http))
    _check_release(arguments, "skopeo")
    registry.check_access(registry.chart)
    if registry.has_chart() and not arguments.overwrite:
        raise TestbedError(f"{registry.chart} already has {VERSION}; release a new version, or set OVERWRITE=1")
    for name, layout in _build_release(arguments, work, registry).items():
        registry.push_image(name, layout, VERSION)
    registry.push_chart(arguments.dist / _CHART)  # last, so that an interrupted run can be repeated
    (arguments.dist / "DIGESTS").write_text(registry.digests())
    options = f"--version {VERSION} --namespace vyos-cluster --create-namespace{' --plain-http' * registry.plain_http}"
    print(f"To install it: helm install vyos-cluster oci://{registry.chart} {options}")


def _check_release(arguments: argparse.Namespace, *tools: str) -> None:
    checks.tools("dh", "helm", _base_tool(arguments), *tools)
    checks.version(arguments.version, VERSION)
    checks.clean_tree(REPO)


def _build_release(arguments: argparse.Namespace, work: Path, registry: Registry | None) -> dict[str, Path]:
    """Write all files of a release, and return the OCI layout of each image."""
    dist = arguments.dist
    commit, epoch = commits.git("log", "-1", "--format=%H %ct").split()
    with step("wheel, sdist, SBOMs and chart"):
        make = ("make", "--old-file=.venv/.ready", "sbom", "chart", f"DIST={dist}")
        run(*make, env=os.environ | {"SOURCE_DATE_EPOCH": epoch})
    builder = Builder(work, MACHINES, arguments.base_image)
    labels = {f"{LABEL}.revision": commit} | ({f"{LABEL}.source": arguments.source} if arguments.source else {})
    layouts = builder.build(labels)

    archives.unpack(dist / _CHART, work / "chart")
    if registry:
        chart.pin(work / "chart/vyos-cluster", registry, {name: oci.digest(path) for name, path in layouts.items()})
    archives.pack(work / "chart", dist / _CHART, int(epoch))
    (dist / "install.yaml").write_text(chart.plain_manifest(dist / _CHART))

    names = (f"vyos_cluster-{VERSION}-py3-none-any.whl", f"vyos_cluster-{VERSION}.tar.gz", _CHART, "install.yaml")
    files = [*(dist / name for name in names), *dist.glob(f"*-{VERSION}.cdx.json"), *_write_archives(layouts, dist)]
    files += (deb.build(work, architecture, dist, int(epoch)) for architecture in MACHINES)
    parameters = {name.upper(): getattr(arguments, name) for name in ("version", "base_image", "registry", "source")}
    bases = {architecture: base.digest.removeprefix("sha256:") for architecture, base in builder.bases.items()}
    about = dist / f"vyos-cluster-{VERSION}.intoto.json"
    about.write_text(provenance.statement(files, commit, parameters, bases, arguments.builder))
    (dist / "SHA256SUMS").write_text(archives.checksums([*files, about]))
    progress(f"{dist}: {len(files) + 2} files; SHA256SUMS lists them")
    return layouts


def _write_archives(layouts: dict[str, Path], dist: Path) -> list[Path]:
    dist.mkdir(parents=True, exist_ok=True)
    files = {dist / f"vyos-cluster-{name}-{VERSION}.oci.tar": layout for name, layout in layouts.items()}
    for file, layout in files.items():
        archives.pack(layout, file, epoch=0)
    return list(files)


def _base_tool(arguments: argparse.Namespace) -> str:
    return "skopeo" if arguments.base_image else "mmdebstrap"


if __name__ == "__main__":
    sys.exit(main())
