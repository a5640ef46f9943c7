"""The first and the last step of `make release`: the checks, and the images with checksums and provenance."""

import argparse
import os
import sys
import tempfile
from pathlib import Path

from hack.release import checks, provenance
from hack.release.archives import checksums, repack
from hack.release.chart import write_artifact
from hack.release.images import Builder
from testbed.containers.images import DOCKERFILES, VERSION
from testbed.paths import REPO
from testbed.shell import exit_code, progress, run


def main() -> int:
    """Run a step and return its exit code."""
    parser = argparse.ArgumentParser(prog="release", description=__doc__)
    parser.add_argument("step", choices=("check", "build"))
    parser.add_argument("--version", required=True)
    parser.add_argument("--base-image", required=True, help="empty: create it from Debian packages")
    parser.add_argument("--builder", required=True, help="URI that names who runs this build")
    parser.add_argument("--dist", required=True, type=Path)
    arguments = parser.parse_args()
    return exit_code(
        "release", lambda: _check(arguments) if arguments.step == "check" else _build(arguments), "interrupted"
    )


def _check(arguments: argparse.Namespace) -> None:
    checks.version(arguments.version, VERSION)
    checks.clean_tree(REPO)
    checks.tools(["buildah"] if arguments.base_image else ["buildah", "mmdebstrap"])


def _build(arguments: argparse.Namespace) -> None:
    """Complete what `make sbom chart` has written to the directory."""
    os.umask(0o022)  # the images have the modes of the files
    dist, version, epoch = arguments.dist, arguments.version, int(os.environ["SOURCE_DATE_EPOCH"])
    commit = run("git", "-C", str(REPO), "rev-parse", "HEAD").strip()
    wheel, chart = dist / f"vyos_cluster-{version}-py3-none-any.whl", dist / f"vyos-cluster-{version}.tgz"
    files = [wheel, dist / f"vyos_cluster-{version}.tar.gz", chart, *dist.glob(f"vyos-cluster-*-{version}.cdx.json")]
    with tempfile.TemporaryDirectory(dir=dist, prefix=".release-") as folder:
        work = Path(folder)
        repack(chart, work / "chart", epoch)
        files.append(dist / f"vyos-cluster-chart-{version}.oci.tar")
        write_artifact(chart, work / "chart-layout", files[-1], epoch)
        builder = Builder(work, epoch, commit, arguments.base_image)
        for name in DOCKERFILES:
            files.append(dist / f"vyos-cluster-{name}-{version}.oci.tar")
            builder.archive(name, version, wheel, files[-1])
        bases = {architecture: base.image for architecture, base in builder.bases.items()}
    parameters = {"VERSION": version, "BASE_IMAGE": arguments.base_image}
    about = dist / f"vyos-cluster-{version}.intoto.json"
    about.write_text(provenance.statement(files, commit, parameters, bases, arguments.builder))
    (dist / "SHA256SUMS").write_text(checksums([*files, about]))
    progress(f"{dist}: {len(files) + 2} files; SHA256SUMS lists them")


if __name__ == "__main__":
    sys.exit(main())
