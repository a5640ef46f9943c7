"""The generated files are up to date, and the chart contains the same CRD."""

from __future__ import annotations

import re
import subprocess
import sys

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


def test_crd_has_no_helm_template_expressions() -> None:
    body = generate.template().partition("spec:\n")[2].removesuffix("{{- end }}\n")
    assert "{{" not in body.replace('{{ "{{" }}', "")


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


def test_every_field_has_a_description() -> None:
    """`kubectl explain` prints the descriptions."""
    for path, node in walk.nodes(crd.schema()):
        if path != "metadata" and not path.endswith("[]"):
            assert node.get("description"), path


def test_modules_of_the_agent_do_not_import_pydantic() -> None:
    modules = ["names", "agent.node_config", "limits", "lease_timing", "keys.heartbeat_key"]
    modules += ["states", "condition_reasons", "problem_kinds"]
    modules += ["models.services", "schema.durations", "schema.cel_rules", "runtime.backoff", "runtime.log_format"]
    imports = ", ".join(f"vyos_api.{module}" for module in modules)
    code = f"import {imports}, sys; sys.exit(bool({{'pydantic', 'yaml'}} & set(sys.modules)))"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_every_rule_has_a_message_and_a_test_case() -> None:
    """A rule with the reason FieldValueDuplicate would lose its message."""
    errors = [error for case in REFUSED for error in case.model_errors()]
    errors += [(field, "") for case in REFUSED if not case.fields for field in case.api_fields or ()]
    for path, node in walk.nodes(crd.schema()):
        for rule in node.get("x-kubernetes-validations", []):
            assert rule["reason"] in ("FieldValueInvalid", "FieldValueForbidden"), path
            target = (path + rule.get("fieldPath", "")).lstrip(".") or "metadata.name"
            messages = {message for field, message in errors if re.sub(r"\[\d+\]", "[]", field) == target}
            if "messageExpression" not in rule and "oldSelf" not in rule["rule"]:
                messages &= {rule["message"]}
            assert messages, f"add a case to tests/api/refused.yaml: {target}: {rule['message']}"
