"""Build configurations of keepalived and VyOS, run `vyos-cluster convert` on them, and check the result."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml
from typer.testing import CliRunner, Result

from vyos_cluster.__main__ import app
from vyos_cluster.linting import manifest_lint

KEEPALIVED = """vrrp_instance A {
  interface eth0
  priority 150
  virtual_ipaddress {
    10.0.0.1/24
  }
}
"""
VYOS = """set high-availability vrrp group A interface eth0
set high-availability vrrp group A address 10.0.0.1/24
set high-availability vrrp group A priority 150
"""


def run(*arguments: str, stdin: str = "") -> Result:
    return CliRunner().invoke(app, ["convert", *arguments], input=stdin)


def accepted(done: Result) -> dict[str, Any]:
    """Return the spec of a successful conversion, after `lint` has accepted it."""
    assert done.exit_code == 0, done.output
    assert [f.line() for f in manifest_lint.check([("out", done.stdout)]) if f.level == manifest_lint.ERROR] == []
    return dict(yaml.safe_load(done.stdout)["spec"])


def convert(folder: Path, first: str, second: str | None = None, *options: str) -> Result:
    """Convert the configurations of r1 and r2. By default, r2 differs by its priority."""
    (folder / "r1").write_text(first)
    (folder / "r2").write_text(first.replace("priority 150", "priority 100") if second is None else second)
    return run("r1=r1", "r2=r2", *options)


def error_at(place: str, done: Result) -> str:
    """Return the first error at a position, after checking that the conversion has failed."""
    lines = [line for line in done.stderr.splitlines(keepends=True) if line.startswith(place)]
    assert (done.exit_code, done.stdout, bool(lines)) == (1, "", True), (place, done.stderr)
    return lines[0]


def instance(options: str = "", number: int = 0, interface: str = "eth0") -> str:
    """Return an instance whose options begin in line 4. The first is called A."""
    text = KEEPALIVED.replace("A {", f"A{number or ''} {{").replace("0.1/", f"{number}.1/").replace("eth0", interface)
    return text.replace("  virtual_ip", f"{options}\n  virtual_ip")


def backup(text: str) -> str:
    return text.replace("priority 150", "priority 100")


def pair(first: str, second: str | None = None, *options: str) -> Result:
    return convert(Path(), first, None if second is None else backup(second), *options)


def tracked(script: str, options: str = "", name: str = "s") -> str:
    """Return an instance that tracks a script. The name is in line 9, if `options` has at most one line."""
    return f'vrrp_script {name} {{\nscript "{script}"\n{options}\n}}\n' + instance(f"track_script {{\n{name}\n}}")
