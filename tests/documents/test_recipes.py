"""Run the manifests and scripts of docs/recipes.md with real daemons and Debian's programs, and watch a client."""

from __future__ import annotations

import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from documents.provider import API_URL, AUTHORIZATION, Provider
from documents.recipes import (
    ADDRESSES,
    PATIENCE_S,
    Recipe,
    ask_web_server,
    await_ready,
    machines_for,
    output,
    problem_kinds,
    status,
)
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.programs import packages
from vyos_api.problem_kinds import ProblemKind

pytestmark = [
    pytest.mark.netns,
    pytest.mark.e2e_long,
    pytest.mark.host_programs,
    pytest.mark.timeout(300, func_only=True),
]

ETCD = f"{ADDRESSES['third']}:2379"
SENTINEL = ("redis-cli", "-p", "26379", "sentinel")
NOT_READY = 4
"""The exit code of `status --require-ready`."""
QUIET_S = 40
"""Longer than a standby needs to report that the owner does not reply to ARP."""


@pytest.fixture(scope="module", autouse=True)
def programs() -> None:
    servers = ["etcd-server", "haproxy", "patroni", "postgresql", "redis-sentinel", "redis-server", "unbound"]
    packages.require([*servers, "bind9-dnsutils", "curl", "python3-etcd"])


def assert_status_of_healthy_pair(primary: Router, replica: Router) -> None:
    wait(lambda: ProblemKind.CHECK in problem_kinds(replica), "the replica's check to fail")
    wait(lambda: "StandbyUnhealthy" in status(primary).stdout, "the owner to report the replica")
    assert "CheckFailed" in status(replica).stdout
    for member in (primary, replica):
        assert status(member).returncode == 0
        assert status(member, "--require-ready").returncode == NOT_READY


def postgres_programs() -> Path:
    return max(Path("/usr/lib/postgresql").glob("*/bin"))


def ask_postgres(address: str) -> str:
    """Return the server's name and role, such as "node1 primary"."""
    query = "SELECT current_setting('test.machine'), CASE WHEN pg_is_in_recovery() THEN 'replica' ELSE 'primary' END"
    psql = str(postgres_programs() / "psql")
    options = "--no-psqlrc", "--tuples-only", "--no-align", "--field-separator= "
    return output(psql, *options, f"--command={query}", f"postgresql://postgres@{address}")


def start_patroni(recipe: Recipe, member: Router) -> None:
    home = member.directory / "postgres"
    home.mkdir()
    shutil.chown(home, "postgres")
    config = yaml.safe_load(recipe.files["patroni.yaml"])
    config |= {
        "scope": "database",
        "name": member.name,
        "etcd3": {"host": ETCD},
        "watchdog": {"mode": "off"},
        "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 8}, "initdb": ["no-sync"]},
    }
    config["restapi"]["connect_address"] = f"{ADDRESSES[member.name]}:8008"
    config["postgresql"] |= {
        "connect_address": f"{ADDRESSES[member.name]}:5432",
        "bin_dir": str(postgres_programs()),
        "data_dir": str(home / "data"),
        "pgpass": str(home / "pgpass"),
        "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
        "pg_hba": ["host all,replication all all trust"],
        "basebackup": [{"checkpoint": "fast"}, "no-sync"],
        "parameters": {
            "test.machine": member.name,
            "unix_socket_directories": str(home),
            "dynamic_shared_memory_type": "mmap",  # with `unshare --ipc`, a killed server leaves no shared memory
        },
    }
    path = member.directory / "patroni.yaml"
    path.write_text(yaml.safe_dump(config))
    as_postgres = "setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--reset-env"
    recipe.start_program(member, "unshare", "--ipc", *as_postgres, "patroni", str(path))


def await_patroni_replica(recipe: Recipe, member: Router) -> None:
    """Wait until the member has a replica that Patroni can promote."""
    recipe.await_own_reply(member, ask_postgres, f"{member.name} replica")

    def is_listed() -> bool:
        cluster = yaml.safe_load(member.exec("curl", "--silent", "--noproxy", "*", "127.0.0.1:8008/cluster"))
        return any(entry["name"] == member.name and entry.get("lag") == 0 for entry in cluster["members"])

    wait(is_listed, "Patroni to list the replica without lag", PATIENCE_S)


@pytest.mark.root("the user postgres")
def test_clients_follow_the_primary_of_patroni() -> None:
    with machines_for("postgresql-with-patroni") as recipe:
        node1, node2 = recipe.members
        urls = f"--listen-client-urls=http://{ETCD}", f"--advertise-client-urls=http://{ETCD}"
        recipe.start_program(recipe.third, "etcd", *urls)
        start_patroni(recipe, node2)  # not the group's `primary`
        recipe.await_own_reply(node2, ask_postgres, "node2 primary")
        start_patroni(recipe, node1)
        await_patroni_replica(recipe, node1)
        client = recipe.start_client(ask_postgres)
        recipe.start_daemons()
        client.await_reply("node2 primary")
        assert_status_of_healthy_pair(node2, node1)
        assert client.replies_since(0) == {"node2 primary"}

        for old, new in ((node2, node1), (node1, node2)):
            switchover = "switchover", "--force", f"--leader={old.name}", f"--candidate={new.name}"
            recipe.start_program(old, "patronictl", "--config-file=patroni.yaml", *switchover)
            client.await_reply(f"{new.name} primary")
            await_patroni_replica(recipe, old)

        power_cut_s = time.monotonic()
        recipe.power_off(node2)
        client.await_reply("node1 primary")
        assert "node1 replica" not in client.replies_since(power_cut_s)


def ask_redis(address: str) -> str:
    """Return the server's name and role, such as "node1 master"."""
    info = output("redis-cli", "-h", address, "info", "server", "replication")
    match = re.search(r"/(\w+)/redis\.conf.*\nrole:(\w+)", info, re.DOTALL)
    return " ".join(match.groups()) if match else ""


def start_redis(recipe: Recipe, member: Router, *options: str) -> None:
    path = member.directory / "redis.conf"
    path.write_text(recipe.files["redis.conf"] + "protected-mode no\nrepl-diskless-sync-delay 0\n")
    recipe.start_program(member, "redis-server", str(path), *options)


def start_sentinel(recipe: Recipe, machine: Router, primary: Router) -> None:
    path = machine.directory / "sentinel.conf"
    path.write_text(
        f"sentinel monitor mymaster {ADDRESSES[primary.name]} 6379 2\n"
        "sentinel down-after-milliseconds mymaster 8000\n"  # longer than deadInterval, like the default
        "sentinel failover-timeout mymaster 10000\n"
    )
    recipe.start_program(machine, "redis-sentinel", str(path))


def await_redis_replica(recipe: Recipe, member: Router) -> None:
    """Wait until the member has a replica that each Sentinel can promote."""
    recipe.await_own_reply(member, ask_redis, f"{member.name} slave")

    def knows_replica(machine: Router) -> bool:
        replicas = machine.exec(*SENTINEL, "replicas", "mymaster")
        return f"ip\n{ADDRESSES[member.name]}\n" in replicas and "master-link-status\nok" in replicas

    wait(lambda: all(map(knows_replica, recipe.lan.routers.values())), "all Sentinels to know it", PATIENCE_S)


def test_clients_follow_the_primary_of_sentinel() -> None:
    with machines_for("redis-with-sentinel") as recipe:
        node1, node2 = recipe.members
        start_redis(recipe, node2)  # not the group's `primary`
        start_redis(recipe, node1, "--replicaof", ADDRESSES["node2"], "6379")
        for machine in recipe.lan.routers.values():
            start_sentinel(recipe, machine, primary=node2)
        client = recipe.start_client(ask_redis)
        recipe.start_daemons()
        client.await_reply("node2 master")
        await_redis_replica(recipe, node1)
        assert_status_of_healthy_pair(node2, node1)

        recipe.third.exec(*SENTINEL, "failover", "mymaster")
        client.await_reply("node1 master")
        await_redis_replica(recipe, node2)

        recipe.power_off(node1)
        client.await_reply("node2 master")
        assert client.replies_since(0) == {"node1 master", "node2 master"}


def ask_resolver(address: str) -> str:
    """Return the resolver's name."""
    return output("dig", f"@{address}", "+short", "machine.example", "TXT").strip('"')


def start_unbound(recipe: Recipe, member: Router) -> subprocess.Popen[bytes]:
    """Start Unbound. Local data replaces the Internet."""
    path = member.directory / "unbound.conf"
    path.write_text(f"""{recipe.files["floating-ip.conf"]}
    username: ""
    pidfile: ""
    use-syslog: no
    local-zone: example.org static
    local-data: 'example.org A 192.0.2.1'
    local-data: 'machine.example TXT {member.name}'
remote-control:
    control-enable: yes
    control-interface: {member.directory}/unbound.sock
""")
    return recipe.start_program(member, "unbound", "-d", "-c", str(path))


def test_clients_leave_a_resolver_that_hangs_and_keep_one_without_an_uplink() -> None:
    with machines_for("a-dns-resolver") as recipe:
        node1, node2 = recipe.members
        first_resolver = start_unbound(recipe, node1)
        start_unbound(recipe, node2)
        client = recipe.start_client(ask_resolver)
        recipe.start_daemons()
        client.await_reply("node1")
        await_ready(node2)

        first_resolver.send_signal(signal.SIGSTOP)
        client.await_reply("node2")
        first_resolver.send_signal(signal.SIGCONT)
        await_ready(node1)

        outage_s = time.monotonic()
        for member in recipe.members:
            config = str(member.directory / "unbound.conf")
            member.exec("unbound-control", "-c", config, "local_zone_remove", "example.org")
        wait(lambda: ProblemKind.CHECK in problem_kinds(node1) & problem_kinds(node2), "both checks to fail")
        client.await_reply("node2")
        assert client.replies_since(outage_s) == {"node2"}

        recipe.power_off(node2)
        client.await_reply("node1")


def start_haproxy(recipe: Recipe, member: Router) -> subprocess.Popen[bytes]:
    path = member.directory / "haproxy.cfg"
    path.write_text(f"""
global
    maxconn 100
defaults
    mode http
    timeout client 30s
frontend web
    bind {recipe.address}:80 transparent
    http-request return content-type text/plain string {member.name}
frontend health
    bind 127.0.0.1:8404
    monitor-uri /healthz
""")
    return recipe.start_program(member, "haproxy", "-f", str(path))


@pytest.fixture
def hosted() -> Iterator[Recipe]:
    """Return the provider's recipe, with the URL and the token of the simulated API."""
    with machines_for("a-providers-routed-address", links=2) as recipe:
        recipe.scripts = [script.replace("https://api.example.org", API_URL) for script in recipe.scripts]
        for member in recipe.members:
            (member.directory / "provider-header").write_text(f"Authorization: {AUTHORIZATION}\n")
        yield recipe


def test_clients_follow_a_routed_address_although_the_api_is_busy_at_first(hosted: Recipe) -> None:
    provider = Provider(hosted)
    node1, node2 = hosted.members
    first_haproxy = start_haproxy(hosted, node1)
    start_haproxy(hosted, node2)
    client = hosted.start_client(ask_web_server)
    hosted.start_daemons()
    client.await_reply("node1")
    time.sleep(QUIET_S)
    for member in hosted.members:
        result = status(member, "--require-ready")
        assert result.returncode == 0, result.stdout

    provider.is_busy = True
    first_haproxy.terminate()
    wait(lambda: ProblemKind.HOOK in problem_kinds(node2), "the new owner to report its hook")
    provider.is_busy = False
    client.await_reply("node2")
    start_haproxy(hosted, node1)
    await_ready(node1)
    await_ready(node2)

    hosted.power_off(node2)
    client.await_reply("node1")


def test_routed_address_returns_to_the_owner_after_lost_heartbeats(hosted: Recipe) -> None:
    provider = Provider(hosted)
    for member in hosted.members:
        start_haproxy(hosted, member)
    client = hosted.start_client(ask_web_server)
    hosted.start_daemons()
    client.await_reply("node1")
    await_ready(hosted.lan["node2"])

    provider.forward_private_network(enabled=False)
    client.await_reply("node2")
    provider.route_to("third")  # so that the remaining owner must call the API, whichever it is
    provider.forward_private_network(enabled=True)
    wait(lambda: len(hosted.lan.watcher.holders(hosted.address)) == 1, "one holder")
    (owner,) = hosted.lan.watcher.holders(hosted.address)
    client.await_reply(owner)
