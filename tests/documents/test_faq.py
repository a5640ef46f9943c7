"""Run the questions of docs/recipes.md with real daemons, nginx and Docker. Each problem is shown before its fix."""

from __future__ import annotations

import contextlib
import re
import signal
import socket
import subprocess
from pathlib import Path

import pytest
import yaml

from documents import reading
from documents.docker import AGENT_IMAGE, docker_on, load_agent_image
from documents.recipes import ADDRESSES, PATIENCE_S, Recipe, ask_web_server, await_ready, machines
from documents.running import marked
from testbed import netns
from testbed.lan.gateway import SERVER, gateway, pair, talk
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.programs import packages
from testbed.shell import TestbedError

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.timeout(600, func_only=True)]

PAGE = "docs/recipes.md"
SHARED = "192.168.0.80"
NGINX = "why-does-nginx-not-start-on-the-standby"
MANIFEST = f"""
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {{name: web}}
spec:
  interfaces: [eth0]
  keepaliveInterval: 500ms
  deadInterval: 3s
  preSharedSecret:
    secretKeyRef: {{name: web-psk, key: secret}}
  groups:
    - {{name: vip, primary: node1, secondaries: [node2], services: [{SHARED}/24/eth0]}}
"""


def machines_for(anchor: str) -> contextlib.AbstractContextManager[Recipe]:
    """Create the machines for a section, whose YAML blocks are added to the group."""
    blocks = [fence for fence in reading.fences(PAGE) if fence.anchor == anchor]
    manifest = yaml.safe_load(MANIFEST)
    for block in blocks:
        if block.language == "yaml":
            manifest["spec"]["groups"][0] |= yaml.safe_load(block.text)
    return machines(blocks, yaml.safe_dump(manifest))


def commands_of(anchor: str) -> str:
    (block,) = (fence for fence in marked(PAGE, "faq") if fence.anchor == anchor)
    return block.script


def start_nginx(recipe: Recipe, member: Router, *addresses: str) -> subprocess.Popen[bytes]:
    """Start an nginx that listens at these addresses, and responds with the member's name."""
    packages.require(["nginx", "curl"])
    listens = "".join(f"listen {address};" for address in addresses)
    path = member.directory / "nginx.conf"
    path.write_text(f"""
daemon off;
master_process off;
pid {member.directory}/nginx.pid;
events {{}}
http {{
    access_log off;
    server {{ {listens} return 200 {member.name}; }}
    {recipe.files.get("health.conf", "")}
}}
""")
    return recipe.start_program(member, "nginx", "-e", "stderr", "-c", str(path))


def assert_clients_leave_an_nginx_that_hangs(recipe: Recipe, *addresses: str) -> None:
    node1, node2 = recipe.members
    first_nginx = start_nginx(recipe, node1, *addresses)
    start_nginx(recipe, node2, *addresses)
    client = recipe.start_client(ask_web_server)
    recipe.start_daemons()
    client.await_reply("node1")
    await_ready(node2)
    first_nginx.send_signal(signal.SIGSTOP)
    client.await_reply("node2")


@pytest.mark.root("the directories of nginx")
@pytest.mark.host_programs
def test_nginx_without_an_address_serves_the_shared_one() -> None:
    with machines_for(NGINX) as recipe:
        assert_clients_leave_an_nginx_that_hangs(recipe, "80")


@pytest.mark.root("the directories of nginx")
@pytest.mark.host_programs
def test_nginx_with_the_shared_address_needs_the_sysctls() -> None:
    with machines_for(NGINX) as recipe:
        for member in recipe.members:
            assert start_nginx(recipe, member, f"{SHARED}:80").wait(PATIENCE_S) != 0
            path = member.directory / "sysctl.conf"
            path.write_text(recipe.files["90-floating-ip.conf"])
            member.exec("sysctl", f"--load={path}")
        assert_clients_leave_an_nginx_that_hangs(recipe, f"{SHARED}:80", "[2001:db8::80]:80")


def test_new_owner_sends_one_mail_and_none_for_a_restored_address() -> None:
    """A file replaces sendmail, because installing a mail server would remove that of the machine."""
    with machines_for("how-do-i-get-a-mail-at-each-failover") as recipe:
        node1, node2 = recipe.members
        mailbox = recipe.third.directory / "mailbox"
        script = recipe.scripts[0].replace("sendmail -t", f"cat >> {mailbox}")
        recipe.scripts = [script.replace("\ntest ", "\nset -u; trap 'touch /etc/vyos-cluster/ended' EXIT\ntest ")]

        def mails_after_next_hook(member: Router) -> list[str]:
            ended = member.directory / "ended"
            wait(ended.exists, "the hook to end", PATIENCE_S)
            ended.unlink()
            return mailbox.read_text().split("To: ")[1:]

        recipe.start_daemons()
        (first_mail,) = mails_after_next_hook(node1)
        assert "node1" in first_mail
        await_ready(node2)
        node1.ip("address", "flush", "dev", "eth0", "to", SHARED)
        assert mails_after_next_hook(node1) == [first_mail]
        recipe.power_off(node1)
        _, second_mail = mails_after_next_hook(node2)
        assert "node2" in second_mail
        assert "PeerDead" in second_mail


def source_address(member: Router, server: Router, destination: str) -> str:
    """Open a connection, and return the source that the server sees."""
    with (
        netns.within(server.place, lambda: socket.create_server((destination, 0))) as listener,
        netns.within(member.place, lambda: socket.create_connection(listener.getsockname(), PATIENCE_S)),
        listener.accept()[0] as connection,
    ):
        return str(connection.getpeername()[0])


def test_only_the_owner_connects_from_the_shared_address_and_only_to_listed_destinations() -> None:
    with machines_for("how-do-outgoing-connections-get-the-shared-address-as-their-source") as recipe:
        node1, node2 = recipe.members
        router = "192.168.0.1"
        listed = "198.51.100.1", "192.168.0.9"
        for address in (router, *listed):
            recipe.third.ip("address", "add", address, "dev", "eth0")
        for member in recipe.members:
            member.ip("route", "add", "default", "via", router)

        def sources(member: Router) -> set[str]:
            return {source_address(member, recipe.third, destination) for destination in listed}

        recipe.start_daemons()
        await_ready(node1)
        assert sources(node1) == {SHARED}
        assert sources(node2) == {ADDRESSES["node2"]}
        assert source_address(node1, recipe.third, router) == ADDRESSES["node1"]
        node1.end()
        wait(lambda: sources(node2) == {SHARED}, "the routes of the new owner")
        assert sources(node1) == {ADDRESSES["node1"]}


def test_route_to_the_own_subnet_is_rejected_and_the_advised_halves_work() -> None:
    def machines_with_routes(*destinations: str) -> contextlib.AbstractContextManager[Recipe]:
        manifest = yaml.safe_load(MANIFEST)
        manifest["spec"]["groups"][0]["routes"] = [
            {"to": to, "interface": "eth0", "from": SHARED} for to in destinations
        ]
        return machines([], yaml.safe_dump(manifest))

    halves = "192.168.0.0/25", "192.168.0.128/25"
    assert all(half in reading.text(PAGE) for half in halves)
    with machines_with_routes("192.168.0.0/24") as recipe:
        node1, _ = recipe.members
        recipe.start_daemons()
        wait(lambda: all(half in str(node1.cluster("web")["deviations"]) for half in halves), "the advice", 20)
    with machines_with_routes(*halves) as recipe:
        node1, _ = recipe.members
        recipe.third.ip("address", "add", "192.168.0.9", "dev", "eth0")
        recipe.start_daemons()
        await_ready(node1)
        assert source_address(node1, recipe.third, "192.168.0.9") == SHARED


def gateway_problems(member: Router) -> list[dict[str, str]]:
    return [problem for problem in member.cluster("web")["deviations"] if problem["kind"] == "Gateway"]


@pytest.mark.root("Docker")
def test_servers_with_a_source_route_differ_only_in_their_own_rules_if_one_runs_docker() -> None:
    with machines_for("how-do-outgoing-connections-get-the-shared-address-as-their-source") as recipe:
        node1, node2 = recipe.members
        recipe.third.ip("address", "add", "192.168.0.1", "dev", "eth0")
        for member in recipe.members:
            member.exec("sysctl", "net.ipv4.ip_forward=0")
        with docker_on(node1) as shell:
            load_agent_image(shell)
            shell("docker network create app")
            shell(f"docker run --detach --network app --publish 80:80 {AGENT_IMAGE} sleep 600")
            assert "-P FORWARD DROP" in shell("iptables -S FORWARD")
            shell("iptables -A INPUT -p tcp --dport 23 -j DROP")  # its report shows that the grace period is over
            recipe.start_daemons()
            (problem,) = wait(lambda: gateway_problems(node1), "the report", PATIENCE_S)
            assert re.findall(r"chain \w+ \w+ \w+", problem["fact"]) == ["chain ip filter INPUT"]
            (problem,) = wait(lambda: gateway_problems(node2), "the standby's report", PATIENCE_S)
            assert problem["fact"] == "node1 has a chain or a set that node2 lacks"
            shell("iptables -F INPUT")
            await_ready(node1)
            await_ready(node2)


@pytest.mark.root("Docker")
def test_address_moves_to_a_container_and_leaves_it_when_it_hangs() -> None:
    """Python's web server replaces the image nginx, which would need a registry."""
    anchor = "containers-behind-the-shared-address"
    with machines_for(anchor) as recipe, docker_on(recipe.lan["node2"]) as shell:
        node1, node2 = recipe.members
        load_agent_image(shell)
        server = f"--user 0 {AGENT_IMAGE} sh -c 'echo node2 > index.html; python3 -m http.server 80'"
        with pytest.raises(TestbedError, match="cannot assign requested address"):
            shell(f"docker run --detach --publish {SHARED}:80:80 {server}")
        shell(commands_of(anchor).replace("nginx", server))
        nginx = start_nginx(recipe, node1, "80")
        client = recipe.start_client(ask_web_server)
        recipe.start_daemons()
        client.await_reply("node1")
        await_ready(node2)
        nginx.send_signal(signal.SIGSTOP)
        client.await_reply("node2")
        nginx.send_signal(signal.SIGCONT)
        await_ready(node1)
        shell("docker exec web sh -c 'kill -STOP -1'")
        client.await_reply("node1")


@pytest.mark.root("Docker")
@pytest.mark.parametrize("forwards_at_boot", [False, True])
def test_docker_drops_forwarded_traffic_only_if_it_turned_forwarding_on(
    tmp_path: Path, *, forwards_at_boot: bool
) -> None:
    with gateway(tmp_path) as routers:
        owner = routers.routers[0]
        routers.load_firewall()
        routers.start_all()
        routers.routers[1].end()  # it would take over
        owner.exec("sysctl", f"net.ipv4.ip_forward={forwards_at_boot:d}")
        with docker_on(owner) as shell:
            if not forwards_at_boot:
                assert "-P FORWARD DROP" in shell("iptables -S FORWARD")
                with pytest.raises(TimeoutError):
                    netns.within(routers.client.place, lambda: socket.create_connection((SERVER, 80), timeout=1))
                shell(commands_of("docker-on-a-gateway"))
            talk(pair(routers, routers.client, routers.server, (SERVER, 80)))


@pytest.mark.root("Docker")
def test_daemon_in_a_container_hands_over_and_takes_over() -> None:
    anchor = "the-daemon-in-a-container"
    with machines_for(anchor) as recipe, docker_on(recipe.lan["node1"]) as shell:
        node1, node2 = recipe.members
        load_agent_image(shell)
        for member in recipe.members:
            start_nginx(recipe, member, "80")
        client = recipe.start_client(ask_web_server)
        shell(commands_of(anchor).replace(" /etc/vyos-cluster:", f" {recipe.write_manifest(node1).parent}:"))
        client.await_reply("node1")
        node2.start("--config", str(recipe.write_manifest(node2)))
        await_ready(node2)
        shell("docker restart vyos-cluster")
        client.await_reply("node2")
        assert node2.moves()[0]["reason"] != "PeerDead"
        await_ready(node2)
        recipe.power_off(node2)
        client.await_reply("node1")
