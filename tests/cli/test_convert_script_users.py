"""No script gains the privileges of root through `convert`, unless one of the first notes says so."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest
from typer.testing import Result

from cli.converting import VYOS, accepted, instance, pair, tracked

SECURITY = "enable_script_security"
AS_ROOT = "script_user root"
NOTIFY = instance("notify_master /script")
CHECK = tracked("/script")
VYOS_GROUP = f"{VYOS}set high-availability vrrp group A"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def global_defs(*options: str) -> str:
    return "\n".join(["global_defs {", *options, "}\n"])


def root_warnings(done: Result) -> list[str]:
    accepted(done)
    return [line for line in done.stderr.splitlines() if "[runs as root]" in line]


def users_of_script() -> list[str]:
    """Return the user of each call of /script in the written files."""
    lines = [line for file in Path("hooks").iterdir() for line in file.read_text().splitlines() if "/script" in line]
    matches = [re.search(r"--reuid (\S+)", line) for line in lines]
    return sorted({match[1] if match else "root" for match in matches})


@pytest.mark.parametrize("options", [(), ("--hooks", "hooks")])
@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (NOTIFY + global_defs(AS_ROOT), "keepalived_script"),
        (global_defs(SECURITY) + NOTIFY, "keepalived_script"),
        (global_defs(SECURITY) + NOTIFY, SECURITY),
        (global_defs(SECURITY, AS_ROOT) + NOTIFY, SECURITY),
        (global_defs(AS_ROOT) + CHECK + global_defs(SECURITY), SECURITY),
        (global_defs(SECURITY, "script_user eve") + tracked("/script", "user root"), SECURITY),
        (global_defs(SECURITY) + instance("notify_stop /script eve root"), SECURITY),
        (global_defs("script_user eve") + NOTIFY + global_defs(AS_ROOT), "eve"),
        (global_defs("script_user eve") + CHECK + global_defs(AS_ROOT), "eve"),
    ],
)
def test_script_that_may_become_roots_gets_a_warning(text: str, cause: str, options: tuple[str, ...]) -> None:
    assert any(cause in warning for warning in root_warnings(pair(text, None, *options)))


@pytest.mark.root("a second user")
@pytest.mark.parametrize(("account", "user"), [("keepalived_script", "keepalived_script"), ("other", "root")])
@pytest.mark.parametrize(
    ("text", "file"),
    [
        (instance('notify_master "id -un"'), "acquire"),
        (tracked("id -un"), "s"),
        (tracked("id -un", "weight 0 reverse"), "s"),
    ],
)
def test_script_without_a_user_runs_as_keepalived_script_if_it_exists(
    text: str, file: str, account: str, user: str
) -> None:
    accepted(pair(text, None, "--hooks", "hooks"))
    Path("passwd").write_text(f"root:x:0:0::/:/bin/sh\n{account}:x:4711:4711::/:/bin/false\n")
    script = f"mount --bind passwd /etc/passwd && VYOS_CLUSTER_NODE=r1 hooks/{file} {file} edge A"
    done = subprocess.run(["unshare", "--mount", "sh", "-c", script], capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == (f"{user}\n", "")


def test_warning_is_for_the_router_that_has_protected_its_check() -> None:
    (warning,) = root_warnings(pair(global_defs(AS_ROOT) + CHECK, global_defs(AS_ROOT, SECURITY) + CHECK))
    assert re.findall(r"\b(r\d):\d", warning) == ["r2"]


@pytest.mark.parametrize(
    "text",
    [
        NOTIFY,
        CHECK,
        global_defs(AS_ROOT) + NOTIFY,
        global_defs("script_user eve", AS_ROOT) + NOTIFY,
        global_defs(AS_ROOT) + NOTIFY + global_defs("script_user eve"),
        tracked("/script", "user root"),
        global_defs(SECURITY, "script_user eve") + CHECK,
        global_defs(SECURITY) + instance("notify_master /script eve"),
        global_defs(SECURITY) + tracked("pidof haproxy"),
        global_defs(SECURITY) + instance('notify_master "systemctl start a"\nnotify_backup "systemctl stop a"'),
        "track_file f {\nfile /run/f\n}\n" + instance("track_file {\nf\n}"),
        f"{VYOS_GROUP} transition-script master /script\n",  # VyOS runs all scripts as root, and does not check them
        f"{VYOS_GROUP} health-check script /script\n",
    ],
)
def test_script_that_gains_nothing_gets_no_warning(text: str) -> None:
    assert root_warnings(pair(text)) == []


@pytest.mark.parametrize(
    "text",
    [
        global_defs("script_user eve") + CHECK.replace('"/script"', "/script root"),
        global_defs("script_user eve") + tracked("/script", "user"),
        instance("notify_master /script eve\nnotify_master /script root"),
        "vrrp_script s {\nscript /script\nuser eve\n}\n" + tracked("/script", "user root"),
    ],
)
def test_user_that_keepalived_ignores_is_not_used(text: str) -> None:
    accepted(pair(text, None, "--hooks", "hooks"))
    assert users_of_script() == ["eve"]


def test_script_of_a_sync_group_without_members_is_not_run() -> None:
    first = instance() + "vrrp_sync_group S {\ngroup { A }\nnotify /script eve\n}\n"
    second = instance() + "vrrp_sync_group S {\ngroup { B }\nnotify /script root\n}\n"
    accepted(pair(first, second, "--hooks", "hooks"))
    assert users_of_script() == ["eve"]


@pytest.mark.parametrize("text", [NOTIFY, CHECK])
def test_instructions_for_a_handwritten_file_name_the_user(text: str) -> None:
    notes = pair(global_defs("script_user eve staff") + text).stderr.splitlines()
    (instruction,) = (note for note in notes if "/script" in note)
    assert {"eve", "staff"} <= set(re.findall(r"\w+", instruction))
