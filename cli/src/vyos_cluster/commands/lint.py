"""`vyos-cluster lint`: reads the files, prints the findings of `manifest_lint`, and sets the exit code."""

from __future__ import annotations

from typing import Annotated

import typer

from vyos_api.schema import durations
from vyos_cluster.linting import manifest_lint
from vyos_cluster.linting.advice import AdviceRule
from vyos_cluster.linting.manifest_lint import LintFinding
from vyos_cluster.output import reading
from vyos_cluster.output.diagnostics import InvalidInput
from vyos_cluster.output.formats import Form, Output, show


def command(
    files: Annotated[
        list[str], typer.Argument(metavar="FILE|-", help="Manifests, which are checked together; - is standard input.")
    ],
    output: Form = Output.TEXT,
    strict: Annotated[bool, typer.Option("--strict", help="Exit with code 1 for advice too.")] = False,
    allow: Annotated[
        list[AdviceRule] | None, typer.Option("--allow", help="Disable a rule for advice. May be repeated.")
    ] = None,
    gaps: Annotated[
        str | None,
        typer.Option("--gaps", metavar="DURATION", help="The longest measured gap between heartbeats, such as 900ms."),
    ] = None,
) -> None:
    """Validate manifests without access to a cluster, and give advice.

    Each finding has the form FILE:LINE:COLUMN, level, document, field, and what to do. Exit codes: 0 if there are no
    errors; 1 for an error or an unreadable file, or, with --strict, for advice; 2 for wrong usage.
    """
    findings = _findings(files, _gap_ms(gaps), allow or [])
    lines = [*(finding.line() for finding in findings), _summary(findings)]
    show(output, "".join(f"{line}\n" for line in lines), [finding.row() for finding in findings])
    has_error = any(finding.level == manifest_lint.ERROR for finding in findings)
    if has_error or (strict and findings):
        raise typer.Exit(1)


def _findings(files: list[str], gap_ms: int | None, allow: list[AdviceRule]) -> list[LintFinding]:
    texts = []
    findings = []
    names = [reading.title(file) for file in files]
    for name, file in zip(names, files, strict=True):
        try:
            texts.append((name, reading.read(file)))
        except InvalidInput as error:
            findings += [LintFinding(at, "", "", text) for at, text in error.within(name).errors]
    if texts:
        findings += manifest_lint.check(texts, gap_ms)
    reported = [finding for finding in findings if finding.rule not in allow]
    return sorted(reported, key=lambda finding: names.index(finding.at.file))


def _gap_ms(text: str | None) -> int | None:
    if text is None:
        return None
    try:
        return durations.parse_ms(int(text) if text.isdecimal() else text)
    except ValueError:
        raise typer.BadParameter("must be a duration such as 900ms or 1.2s", param_hint="--gaps") from None


def _summary(findings: list[LintFinding]) -> str:
    errors = [finding.level for finding in findings].count(manifest_lint.ERROR)
    counted = "1 error" if errors == 1 else f"{errors} errors"
    return f"{counted}, {len(findings) - errors} advice"
