"""`make generate`: writes the files that are generated from other files. Do not edit them.

The models of the API give the CRD for `kubectl apply`, the chart's template of it, and docs/fields.md. The reports in
benchmarks/results/ give docs/measurements.md.
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from hack import docs_fields
from testbed import measurements
from vyos_api.manifests import yaml_writer
from vyos_api.schema import crd

ROOT = Path(__file__).resolve().parents[1]
PLAIN = Path("crds") / f"{crd.NAME}.yaml"
TEMPLATE = Path("charts/vyos-cluster/templates/crd.yaml")
PAGE = Path("docs/fields.md")


def template() -> str:
    """Return the chart's template. By default it keeps the CRD on uninstall, as deleting a CRD deletes its objects."""
    text = yaml_writer.dump(crd.definition()).replace("{{", '{{ "{{" }}')
    head, metadata, rest = text.partition(f"metadata:\n  name: {crd.NAME}\n")
    assert metadata, "the definition's metadata is not where the template needs it"
    return (
        "{{- if .Values.crds.enabled }}\n"
        + crd.HEADER
        + head
        + metadata
        + '  labels:\n    {{- include "vyos-cluster.labels" (list . "crd") | nindent 4 }}\n'
        + "  {{- if .Values.crds.keep }}\n  annotations:\n    helm.sh/resource-policy: keep\n  {{- end }}\n"
        + rest
        + "{{- end }}\n"
    )


def files() -> dict[Path, str]:
    """Return the text of each generated file by its path in the repository."""
    return {
        PLAIN: crd.plain(),
        TEMPLATE: template(),
        PAGE: docs_fields.page(crd.schema()),
        measurements.PAGE: measurements.page(),
    }


def main(arguments: list[str] | None = None) -> int:
    """Write the generated files. With --check, only compare them."""
    parser = argparse.ArgumentParser(prog="python -m hack.generate", description=main.__doc__)
    parser.add_argument("--check", action="store_true", help="write no file; exit 1 if one is out of date")
    parser.add_argument("--root", type=Path, default=ROOT, help="the repository")
    options = parser.parse_args(arguments)
    generated = {options.root / path: text for path, text in files().items()}
    stale = {path: text for path, text in generated.items() if not path.is_file() or path.read_text() != text}
    for path, text in stale.items():
        name = path.relative_to(options.root)
        if options.check:
            print(f"{name}: out of date, run make generate", file=sys.stderr)
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
            print(name)
    return 1 if options.check and stale else 0


if __name__ == "__main__":
    sys.exit(main())
