"""The commands with a real API server and kubectl: their output, and their errors when they cannot get an answer."""

from __future__ import annotations

import base64
import contextlib
import gzip
import json
import os
import pty
import select
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import Result
from typer.testing import CliRunner

from api.client import Client
from cli.clusters import condition, entry, manifest, problem, record, spec, two
from testbed.apiserver import ApiServer
from testbed.programs.bins import bins
from vyos_cluster.__main__ import app
from vyos_cluster.connect.kubectl import LIMIT_S, Kubectl, KubectlError
from vyos_cluster.views import status_report
from vyos_cluster.views.from_resource import views

pytestmark = pytest.mark.apiserver
PLUGIN = "kubectl-vyos_cluster"
STATUS = {
    "groups": [record("r1")],
    "nodes": [entry("r1", "Owner", "r1"), entry("r2", "Standby", "r1")],
    "conditions": [condition("Degraded", "True", "MemberDown", "r9 is dead")],
}
DEAD_STANDBY = [entry("r1", "Owner", "r1", problem("Peer", "r2", "Dead", effect="None")), entry("r2", "Standby", "r1")]
NO_NAT = problem("Gateway", "", "NoNAT", effect="RanksLower")


@pytest.fixture(autouse=True)
def programs(monkeypatch: pytest.MonkeyPatch, apiserver: ApiServer) -> None:
    monkeypatch.setenv("PATH", f"{bins()}:/usr/bin:/bin")
    monkeypatch.setenv("KUBECONFIG", str(apiserver.kubeconfig))
    monkeypatch.setenv("NO_PROXY", "*")
    monkeypatch.delenv("VYOS_CLUSTER_SOCKET", raising=False)


@pytest.fixture
def edge(client: Client) -> Iterator[str]:
    """Create a cluster in which only one condition reports a problem."""
    yield from _stored(client, [spec("r1", "r2")], **STATUS)


def _stored(client: Client, wanted: list[dict[str, Any]], /, **status_: Any) -> Iterator[str]:
    made = manifest(wanted)
    del made["status"]
    client.create(made)
    client.replace_status(client.get("edge") | {"status": status_})
    yield "edge"
    client.delete("edge")


def run(*args: str, name: str = PLUGIN) -> Result:
    result = CliRunner().invoke(app, args, prog_name=name)
    assert result.exception is None or isinstance(result.exception, SystemExit)
    assert "Traceback" not in result.output
    return result


# -- show status and explain


@pytest.mark.parametrize("args", [(), ("edge", "-n", "anywhere")])
def test_report_of_a_cluster(edge: str, args: tuple[str, ...]) -> None:
    result = run("show", "status", *args)
    wanted = status_report.text([view.group() for view in views([two("r1", "Owner", "Standby")], None)])
    assert (result.exit_code, result.stderr) == (0, "")
    assert result.stdout == wanted + ("  Needs attention:\n    edge: Degraded is True: MemberDown: r9 is dead\n\n")


def test_only_reading_commands_guess_the_context_and_not_on_a_router(
    edge: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("vyos_cluster.lab.namespaces.RUN", tmp_path)
    monkeypatch.setattr("vyos_cluster.connect.options.DEFAULT_SOCKET", tmp_path / "run/control.sock")
    monkeypatch.setattr("vyos_cluster.connect.options.DEFAULT_CONFIG", tmp_path / "cluster.yaml")
    guessed = run("status", "--node", "r2", name="vyos-cluster")
    assert (guessed.exit_code, guessed.stdout) == (0, run("status", "--node", "r2").stdout)
    assert guessed.stderr
    assert "--api" in run("force", "standby", edge, name="vyos-cluster").stderr
    (tmp_path / "cluster.yaml").touch()
    assert run("status", name="vyos-cluster").exit_code == 1


def test_unreadable_entry_is_an_unknown_member(edge: str, client: Client) -> None:
    unreadable = entry("r2", "Standby", "r1", takenOver={"services": "", "since": "0000-01-01T00:00:00Z"})
    client.merge(edge, {"status": {"nodes": [entry("r1", "Owner", "r1"), unreadable]}}, status=True)
    (group,) = json.loads(run("status", "-o", "json").stdout)["groups"]
    assert [member["state"] for member in group["members"]] == ["Owner", None]


def test_invalid_edit_does_not_hide_the_running_cluster(edge: str, client: Client) -> None:
    client.merge(edge, {"spec": {"groups": [spec("r1", "r2"), spec("r1", "r2", name="added")]}})
    client.merge(
        edge, {"status": {"conditions": [condition("Accepted", "False", "InvalidSpec", "twice")]}}, status=True
    )
    (group,) = json.loads(run("status", "-o", "json").stdout)["groups"]
    assert group["owner"] == "r1"
    assert "edge/cluster" in run("explain").stderr  # it looks for the daemons, of which this test has none


ADDRESS = "192.168.0.123/24/eth0"
SERVED = {"addresses": [ADDRESS], "services": ["ipsec.service"]}
READY = condition("FailoverReady", "True", "Ready", "message")


@pytest.mark.parametrize(
    ("recorded", "undecided", "is_served"),
    [
        pytest.param({}, [], True, id="served"),
        pytest.param({}, ["ipsec"], True, id="a check with the name of the unit has no result"),
        pytest.param({"services": []}, [], False, id="waits for the previous owner"),
        pytest.param({"services": []}, ["ipsec.service"], False, id="starting"),
        pytest.param({}, ["ipsec.service"], False, id="has only just started"),
        pytest.param({"addresses": []}, [], False, id="no address"),
    ],
)
def test_owner_serves_only_what_it_reports(
    client: Client, recorded: dict[str, Any], undecided: list[str], is_served: bool
) -> None:
    owner = entry("r1", "Owner", "r1")
    owner["groups"][0]["undecided"] = undecided
    reported = {"groups": [record("r1", **SERVED | recorded)], "nodes": [owner, entry("r2", "Standby", "r1")]}
    for _ in _stored(client, [spec("r1", "r2")], conditions=[READY], **reported):
        plain = run("status")
        required = run("status", "--require-ready", "--node=r2")
        table = run("watch", "--once")
    assert (plain.exit_code, required.exit_code) == (0, 0 if is_served and not undecided else 4)
    assert {"r1 serves" in plain.stdout, "Active on" in plain.stdout, "r1, but" not in table.stdout} == {is_served}


@pytest.mark.parametrize("why", ["rejected", "paused", "no operator runs"])
def test_spec_that_no_member_runs_is_not_shown(client: Client, why: str) -> None:
    nodes = [entry("r1", "Owner", "r1", configGeneration=1), entry("r2", "Standby", "r1", configGeneration=1)]
    conditions = [condition("Accepted", "False", "SecretNotFound", "message")] if why == "rejected" else []
    edited = spec("r1", "r2", name="renamed", services=["192.168.0.11/24/eth0"], monitors=["203.0.113.77"])
    for name in _stored(
        client, [spec("r1", "r2")], groups=[record("r1", **SERVED)], nodes=nodes, conditions=conditions
    ):
        (before,) = json.loads(run("status", "-o", "json").stdout)["groups"]
        client.merge(name, {"spec": {"groups": [edited], "paused": why == "paused"}})
        after = run("status", "-o", "json")
        forced = run("force", "standby", "edge/cluster")
    assert [monitor["reachable"] for monitor in before["monitors"]] == [True], "this generation runs"
    assert (after.exit_code, json.loads(after.stdout)["groups"]) == (0, [before | {"monitors": []}])
    assert "r1" in forced.stderr, "it looks for the owner's daemon, of which this test has none"


def test_paused_cluster_shows_a_missing_member_and_an_owner_without_addresses(client: Client) -> None:
    nodes = [entry("r1", "Owner", "r1", problem("Peer", "r2", "Unheard"), configGeneration=1)]
    for name in _stored(client, [spec("r1", "r2")], groups=[record("r1", addresses=[], services=[])], nodes=nodes):
        client.merge(name, {"spec": {"paused": True}})
        verdict = run("status").stdout.splitlines()[0]
    assert "r1 serves" not in verdict
    assert "r2" in verdict


def test_owner_that_lacks_an_edit_has_no_result_for_its_monitors(client: Client) -> None:
    nodes = [entry("r1", "Owner", "r1", configGeneration=1), entry("r2", "Standby", "r1", configGeneration=2)]
    for name in _stored(client, [spec("r1", "r2")], groups=[record("r1", **SERVED)], nodes=nodes):
        client.merge(name, {"spec": {"groups": [spec("r1", "r2", monitors=["203.0.113.77"])]}})
        (group,) = json.loads(run("status", "-o", "json").stdout)["groups"]
    assert [monitor["reachable"] for monitor in group["monitors"]] == [None]


def test_report_from_the_view_of_a_member(edge: str) -> None:
    assert run("show", "status", "--node", "r2").stdout.startswith("=== Status report on secondary node r2 ===\n")
    no_member = run("show", "status", "--node", "r9")
    text = "vyos-cluster status: Error: this node (r9) is neither primary (r1) nor secondary (r2)\n"
    assert (no_member.exit_code, no_member.stdout, no_member.stderr) == (1, "", text)


def test_structured_output(edge: str) -> None:
    data = json.loads(run("show", "status", "-o", "json").stdout)
    assert (data["node"], data["groups"][0]["owner"]) == (None, "r1")
    assert [c["reason"] for c in data["conditions"]] == ["MemberDown"]


def test_explain_without_a_daemon_refers_to_status(edge: str) -> None:
    result = run("explain")
    assert (result.exit_code, result.stdout) == (1, "")
    assert "vyos-cluster status" in result.stderr


def test_ready_is_what_the_condition_says(client: Client) -> None:
    for status, code in (("True", 0), ("False", 4), ("Unknown", 4)):
        conditions = [condition("FailoverReady", status, "Reason", "message")]
        for _ in _stored(client, [spec("r1", "r2")], **STATUS | {"conditions": conditions}):
            assert run("status", "--require-ready").exit_code == code


@pytest.mark.parametrize(
    ("nodes", "options"),
    [
        pytest.param(DEAD_STANDBY, (), id="dead standby"),
        pytest.param(DEAD_STANDBY, ("--node", "r2"), id="last report of the dead standby"),
        pytest.param([entry("r1", "Owner", "r1"), entry("r2", "Listening", None)], ("edge/cluster",), id="starting"),
        pytest.param([entry("r1", "Owner", "r1"), entry("r2", "Standby", "r1", NO_NAT)], (), id="problem"),
        pytest.param([entry("r1", "Owner", "r1"), entry("r2", "Owner", "r2")], ("--node", "r2"), id="two owners"),
    ],
)
def test_outdated_condition_is_not_enough(client: Client, nodes: list[Any], options: tuple[str, ...]) -> None:
    """No operator runs, so FailoverReady stays True whatever the agents report."""
    conditions = [condition("FailoverReady", "True", "Ready", "message")]
    for _ in _stored(client, [spec("r1", "r2")], **STATUS | {"nodes": nodes, "conditions": conditions}):
        required = run("status", *options, "--require-ready", "-o", "json")
        plain = run("status", *options)
    assert (plain.exit_code, required.exit_code) == (0, 4)
    assert json.loads(required.stdout)["failoverReady"] is False
    assert "r2 could take over" not in plain.stdout


def test_secret_in_the_spec_is_not_printed(edge: str) -> None:
    for form in ("text", "json"):
        for command in (("show", "status"), ("explain",)):
            assert "S3cr#t" not in run(*command, "-o", form).output


def test_support_bundle_has_no_secret(edge: str, client: Client, tmp_path: Path) -> None:
    """Tools that apply a manifest keep a copy of it in an annotation, each in its own format."""
    applied = manifest([spec("r1", "r2")])
    copies = {
        "kubectl.kubernetes.io/last-applied-configuration": json.dumps(applied),
        "objectset.rio.cattle.io/applied": base64.b64encode(gzip.compress(json.dumps(applied).encode())).decode(),
        "example.org/manifest": yaml.safe_dump(applied),
    }
    client.merge(edge, {"metadata": {"annotations": copies | {"cluster.vyos.io/allow-uninstall": "true"}}})
    assert run("support-bundle", f"--file={tmp_path}/bundle.tar.gz").exit_code == 0
    assert (tmp_path / "bundle.tar.gz").stat().st_mode & 0o777 == 0o600
    with tarfile.open(tmp_path / "bundle.tar.gz") as archive:
        files = {entry.name: file.read().decode() for entry in archive if (file := archive.extractfile(entry))}

    clusters = json.loads(files["vyos-cluster/vyosclusters.json"])["items"]
    (shown,) = (cluster for cluster in clusters if cluster["metadata"]["name"] == edge)
    assert shown["metadata"]["annotations"]["cluster.vyos.io/allow-uninstall"] == "true"
    for secret in (applied["spec"]["preSharedSecret"]["value"], copies["objectset.rio.cattle.io/applied"]):
        assert [name for name, text in files.items() if secret in text] == []


def test_group_without_an_owner_has_an_exit_code(client: Client) -> None:
    for _ in _stored(client, [spec("r1", "r2")]):
        assert run("show", "status").exit_code == 3


def test_no_clusters(client: Client) -> None:
    for command in (("show", "status"), ("explain",)):
        result = run(*command)
        assert (result.exit_code, result.stdout) == (0, "Clustering is not configured\n")


def test_watch_shows_all_clusters(edge: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "160")
    result = run("watch", "--once")
    assert (result.exit_code, result.stderr) == (0, "")
    assert result.stdout.startswith("edge: Degraded is True: MemberDown: r9 is dead\n")
    (row,) = [line.split() for line in result.stdout.splitlines() if line.startswith("edge/cluster")]
    assert row[:4] == ["edge/cluster", "r1", "7", "PeerDead"]
    assert "S3cr#t" not in result.output


# -- which member is queried


@pytest.mark.parametrize("option", ["--api", "--kubeconfig", "--context"])
def test_options_select_kubernetes(edge: str, apiserver: ApiServer, option: str) -> None:
    context = yaml.safe_load(apiserver.kubeconfig.read_text())["current-context"]
    values = {"--api": (), "--kubeconfig": (str(apiserver.kubeconfig),), "--context": (context,)}
    result = run("show", "status", option, *values[option], name="vyos-cluster")
    assert (result.exit_code, result.stdout[:21]) == (0, "=== Status report ===")


def test_kubectl_plugin_ignores_the_socket_variable(edge: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VYOS_CLUSTER_SOCKET", "/missing")
    assert run("show", "status").exit_code == 0
    assert "/missing: No such file" in run("show", "status", name="vyos-cluster").stderr
    assert "/missing: No such file" in run("show", "status", "--socket", "/missing").stderr


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("show", "status", "--socket", "/a", "--api"), "--api"),
        (("explain", "--socket", "/a", "--context", "b"), "--context"),
        (("show", "status", "--context", ""), "--context is empty"),
        (("show", "status", "--socket", "/a", "--node", "r1"), "--node is for Kubernetes"),
        (("show", "status", "--all-namespaces"), "No such option"),
        (("show", "status", "-o", "xml"), "is not one of"),
        (("show", "status", "--", "--all"), "'--all' is neither"),
        (("show", "status", ""), "'' is neither"),
        (("show", "status", "--node", ""), "'' is not a valid name"),
        (("explain", "/a"), "is neither"),
    ],
)
def test_wrong_usage(args: tuple[str, ...], message: str) -> None:
    result = run(*args)
    assert result.exit_code == 2
    assert message in " ".join(result.stderr.replace("│", " ").split())


def test_missing_source_is_an_error(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "none"))
    result = run("show", "status", name="vyos-cluster")
    assert result.exit_code == 1
    assert "--socket (or VYOS_CLUSTER_SOCKET) on a router" in " ".join(result.stderr.replace("│", " ").split())


# -- when Kubernetes cannot be queried


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("show", "status", "--context", "missing"), "missing"),
        (("explain", "--kubeconfig", "/missing"), "/missing"),
    ],
)
def test_refusal_is_reported_with_kubectls_message(client: Client, args: tuple[str, ...], message: str) -> None:
    result = run(*args)
    assert (result.exit_code, result.stdout) == (1, "")
    assert message in result.stderr
    assert result.stderr.count("\n") == 1


def test_unreachable_api_server(tmp_path: Path, apiserver: ApiServer) -> None:
    path = tmp_path / "config"
    config = yaml.safe_load(apiserver.kubeconfig.read_text())
    user, served = config["users"][0]["user"], config["clusters"][0]["cluster"]
    for thing in (user, served):
        thing.update(
            {
                key: str(apiserver.kubeconfig.parent / file)
                for key, file in thing.items()
                if file.endswith((".crt", ".key"))
            }
        )
    served["server"] = "https://127.0.0.1:1"
    path.write_text(yaml.safe_dump(config))
    result = run("show", "status", "--kubeconfig", str(path))
    assert (result.exit_code, result.stdout) == (1, "")
    assert "127.0.0.1:1" in result.stderr


def test_account_without_permissions(client: Client, apiserver: ApiServer) -> None:
    no_member = apiserver.kubeconfig_as("no-roles")
    result = run("show", "status", "--kubeconfig", str(no_member))
    assert (result.exit_code, result.stdout) == (1, "")
    assert 'User "no-roles" cannot list resource "vyosclusters"' in result.stderr


def _with_user(apiserver: ApiServer, directory: Path, user: dict[str, Any] | None) -> Path:
    """Return a kubeconfig whose context has this user, or one that is not defined."""
    config = json.loads(apiserver.kubectl("config", "view", "--flatten", "--minify", "--output=json"))
    config["users"] = [] if user is None else [config["users"][0] | {"user": user}]
    path = directory / "config"
    path.write_text(json.dumps(config))
    return path


@contextlib.contextmanager
def _status_in_terminal(kubeconfig: Path) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """Run `status` with a terminal as its input. Yield the process, and the descriptor that types into it."""
    keyboard, terminal = pty.openpty()
    command = [sys.executable, "-m", "vyos_cluster", "status", f"--kubeconfig={kubeconfig}"]
    with subprocess.Popen(
        command, stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0
    ) as process:
        try:
            yield process, keyboard
        finally:
            process.kill()
            os.close(keyboard)
            os.close(terminal)


@pytest.mark.parametrize("user", [{}, None], ids=["empty", "undefined"])
def test_user_without_credentials_is_an_error(
    apiserver: ApiServer, tmp_path: Path, user: dict[str, Any] | None
) -> None:
    kubeconfig = _with_user(apiserver, tmp_path, user)
    with _status_in_terminal(kubeconfig) as (process, _):
        stdout, stderr = process.communicate(timeout=LIMIT_S / 2)
    assert (process.returncode, stdout, b"no credentials" in stderr) == (1, b"", True)

    with pytest.raises(KubectlError, match="no credentials"):  # a remote command gives kubectl its own input
        Kubectl(kubeconfig=kubeconfig).run_unchecked("exec", "--stdin", "agent", "--", "true", stdin="{}")


def test_credential_plugin_can_ask_the_user(edge: str, apiserver: ApiServer, tmp_path: Path) -> None:
    admin = json.loads(apiserver.kubectl("config", "view", "--flatten", "--minify", "--output=json"))["users"][0][
        "user"
    ]
    status = {
        "clientCertificateData": base64.b64decode(admin["client-certificate-data"]).decode(),
        "clientKeyData": base64.b64decode(admin["client-key-data"]).decode(),
    }
    version = "client.authentication.k8s.io/v1"
    (tmp_path / "offered").write_text(json.dumps({"apiVersion": version, "kind": "ExecCredential", "status": status}))
    login = 'printf "Please enter Username: " >&2; read name; [ "$name" = alice ] && mv offered cached'
    script = f"cd {tmp_path}; [ -e cached ] || {{ {login}; }}; cat cached"
    plugin = {"apiVersion": version, "command": "sh", "args": ["-c", script], "interactiveMode": "Always"}

    with _status_in_terminal(_with_user(apiserver, tmp_path, {"exec": plugin})) as (process, keyboard):
        assert process.stderr is not None
        shown = b""
        while b"Please enter Username: " not in shown:
            assert select.select([process.stderr], [], [], LIMIT_S / 2)[0]
            chunk = process.stderr.read(1_000)
            assert chunk, shown
            shown += chunk
        os.write(keyboard, b"alice\n")
        stdout, stderr = process.communicate(timeout=LIMIT_S / 2)
    assert (process.returncode, edge.encode() in stdout, b"no credentials" in stderr) == (0, True, False)


def test_missing_kubectl(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/missing")
    result = run("show", "status")
    assert (result.exit_code, "PATH" in result.stderr) == (1, True)
