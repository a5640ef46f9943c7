"""What Debian's kernel reports for each flow of router.py.

To record it again, run as root: PYTHONPATH=tests .venv/bin/python -m connections.record
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import NamedTuple

from testbed.vm.api import running

FILE = Path(__file__).with_name("recorded.json")


class Recording(NamedTuple):
    """The netlink messages of one flow, and its next packet before and after the router."""

    events: bytes
    dump: bytes
    deletions: bytes
    packet: bytes
    forwarded: bytes


def load() -> dict[str, Recording]:
    flows = json.loads(FILE.read_text())["flows"]
    return {
        kind: Recording(**{name: bytes.fromhex(text) for name, text in flow.items()}) for kind, flow in flows.items()
    }


if __name__ == "__main__":
    with running("r1") as site:
        site["r1"].exec("modprobe", "--all", "tun", "nf_nat_ftp", "nf_conntrack_netlink")
        FILE.write_text(site["r1"].exec("/opt/venv/bin/python", "-", stdin=FILE.with_name("router.py").read_text()))
