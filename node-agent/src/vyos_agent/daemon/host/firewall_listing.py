"""Print the node's firewall as JSON, `{"text": ...}` or `{"error": ...}`, for `vyos-cluster support-bundle`.

The agent's image has no nft, so the node's systemd runs the node's own nft. The argument is a directory that has the
same path in the container and on the node.
"""

from __future__ import annotations

import asyncio
import json
import sys
import tempfile

from vyos_agent.daemon.host import host_command, systemd

LIMIT_S = 8.0
SCRIPT = """
for command in 'nft list ruleset' iptables-legacy-save ip6tables-legacy-save; do
    echo "# $command"
    $command 2>&1
done | head -c 8000000 >"$1"
"""
"""Writes the firewall rules to a file, whose size is limited because it counts towards the container's memory."""
NO_SYSTEMD = "the node's systemd cannot be reached: set agents.hostServices.enabled, or run nft list ruleset there"


async def _list(directory: str) -> dict[str, str]:
    manager = systemd.Systemd(systemd.address(), on_unit=lambda: None, on_link=lambda _: None)
    manager.start()
    try:
        with tempfile.NamedTemporaryFile("r", dir=directory, errors="replace") as output:
            problem = await host_command.run_quietly(
                manager, ["/bin/sh", "-c", SCRIPT, "sh", output.name], {}, LIMIT_S, failures=0
            )
            return {"text": output.read()} if problem == "" else {"error": problem or NO_SYSTEMD}
    finally:
        await manager.close()


if __name__ == "__main__":
    json.dump(asyncio.run(_list(sys.argv[1])), sys.stdout)
