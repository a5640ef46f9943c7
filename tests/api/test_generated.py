"""The generated files are up to date, and the chart contains the same CRD."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from api import walk
from api.cases import REFUSED
from api.conftest import ROOT
from hack import generate
from vyos_api.schema import crd


def test_generated_files_are_up_to_date(capsys: pytest.CaptureFixture[str]) -> None:
    assert generate.main(["--check", "--root", str(ROOT)]) == 0, capsys.readouterr().err


def test_print_writes_the_crd(capsys: pytest.CaptureFixture[str]) -> None:
    crd.main(["--print"])
    assert capsys.readouterr().out == (ROOT / generate.PLAIN).read_text()


def test_outdated_file_is_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert generate.main(["--check", "--root", str(tmp_path)]) == 1
    assert generate.main(["--root", str(tmp_path)]) == 0
    assert generate.main(["--check", "--root", str(tmp_path)]) == 0
    capsys.readouterr()
    (tmp_path / generate.PLAIN).write_text("old")
    assert generate.main(["--check", "--root", str(tmp_path)]) == 1
    assert capsys.readouterr().err == "crds/vyosclusters.cluster.vyos.io.yaml: out of date, run make generate\n"


def test_crd_has_no_helm_template_expressions() -> None:
    body = generate.template().partition("spec:\n")[2].removesuffix("{{- end }}\n")
    assert "{{" not in body.replace('{{ "{{" }}', "")


@pytest.mark.parametrize(
    "module",
    [
        *("names", "node_config", "states_and_reasons", "limits", "lease_timing"),
        *("keys.heartbeat_key", "models.services"),
        *("schema.durations", "schema.cel_rules", "runtime.backoff", "runtime.log_format"),
    ],
)
def test_modules_of_the_agent_do_not_import_pydantic(module: str) -> None:
    """The heartbeat process and kube-sync import these modules without pydantic."""
    code = f"import vyos_api.{module}, sys; sys.exit(bool({{'pydantic', 'yaml'}} & set(sys.modules)))"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_every_field_has_a_maximum_size() -> None:
    """CEL's cost limits and etcd's size limit require a maximum for every string, list and number."""
    for path, node in walk.nodes(crd.schema()):
        if path in ("apiVersion", "kind"):
            continue
        match node.get("type"):
            case "string":
                assert "maxLength" in node or "enum" in node, path
            case "array":
                assert "maxItems" in node, path
            case "integer":
                assert "minimum" in node, path
            case None:
                assert node["x-kubernetes-int-or-string"], path
                assert "maxLength" in node, path


def test_every_rule_has_a_message_and_a_test_case() -> None:
    """A rule with the reason FieldValueDuplicate would lose its message."""
    cases = {case.breaks for case in REFUSED}
    for path, node in walk.nodes(crd.schema()):
        for rule in node.get("x-kubernetes-validations", []):
            assert rule["reason"] in ("FieldValueInvalid", "FieldValueForbidden"), path
            assert f"{path}:rule={rule['message']}" in cases, "add a case to tests/api/refused.yaml"


def test_every_field_has_a_description() -> None:
    """`kubectl explain` prints the descriptions."""
    for path, node in walk.nodes(crd.schema()):
        if path != "metadata" and not path.endswith("[]"):
            assert node.get("description"), path
