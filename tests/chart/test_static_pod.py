"""The static pod of `vyos-cluster manifest`, and the chart's part beside it."""

from __future__ import annotations

import json

import yaml
from typer.testing import CliRunner

from chart.helm import AGENT, WITH_SYSTEMD, Manifest, render
from vyos_cluster.__main__ import app


def agents(*arguments: str) -> dict[str, Manifest]:
    return {
        o["metadata"]["name"]: o["spec"]["template"]["spec"] for o in render(*arguments) if o["kind"] == "DaemonSet"
    }


def test_static_pod_is_the_heartbeat_container_of_the_chart() -> None:
    static = yaml.safe_load(CliRunner().invoke(app, ["manifest", "static-pod", "--host-services"]).stdout)["spec"]
    whole = agents(WITH_SYSTEMD)[AGENT]
    mine, theirs = static["containers"][0], whole["containers"][0]
    same = theirs.keys() - {"args", "env", "volumeMounts"}
    assert {field: mine[field] for field in same} == {field: theirs[field] for field in same}
    assert {a.partition("=")[0] for a in set(theirs["args"]) - set(mine["args"])} == {"--pod", "--host-services"}
    assert all(static[field] == whole[field] for field in ("hostNetwork", "priorityClassName", "securityContext"))
    (units,) = (mount for mount in theirs["volumeMounts"] if mount["name"] == "systemd-units")
    assert units in mine["volumeMounts"]


def test_static_pod_gets_systemd_only_by_choice() -> None:
    undecided = CliRunner().invoke(app, ["manifest", "static-pod"])
    assert (undecided.exit_code, undecided.stdout) == (2, "")
    assert {"--host-services,", "--no-host-services,"} <= set(undecided.stderr.split())
    assert "/run/dbus" not in CliRunner().invoke(app, ["manifest", "static-pod", "--no-host-services"]).stdout


def test_each_node_gets_one_daemon_set_within_the_users_affinity() -> None:
    zones = [{"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]} for zone in "ab"]
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": zones}}}
    daemon_sets = agents("--set=agents.staticPods.enabled=true", f"--set-json=agents.affinity={json.dumps(affinity)}")
    for name, operator, containers in ((AGENT, "NotIn", 2), (f"{AGENT}-sync", "In", 1)):
        label = {"key": "cluster.vyos.io/heartbeat", "operator": operator, "values": ["static"]}
        terms = daemon_sets[name]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        assert terms["nodeSelectorTerms"] == [{"matchExpressions": [*z["matchExpressions"], label]} for z in zones]
        assert len(daemon_sets[name]["containers"]) == containers


def test_image_can_be_pinned_by_digest() -> None:
    digest = f"sha256:{'0' * 64}"
    assert all(
        c["image"].endswith(f"@{digest}") for c in agents(f"--set=agents.image.digest={digest}")[AGENT]["containers"]
    )
