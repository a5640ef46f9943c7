"""Warn of the host services that stay stopped without the daemon. The Debian package runs this during its removal.

A daemon that stops also stops its host services, such as ssh. They are not started again, because another router may
now run them, and a LAN must not get two DHCP servers. Only the administrator knows which may run twice.
"""

from __future__ import annotations

import argparse
import asyncio
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path

from vyos_agent.daemon.host import systemd
from vyos_agent.daemon.host.systemd import Systemd, SystemdError, SystemdUnreachable
from vyos_agent.daemon.host.unit_ledger import UnitRecord
from vyos_agent.daemon.state_store import StateStore


async def _stopped(records: Mapping[str, UnitRecord]) -> list[str]:
    """Return the units that are enabled, but do not run. Without a reply from systemd, return those that once ran."""
    connection = Systemd(systemd.address(), lambda: None, lambda error: None)
    connection.start()
    try:
        await connection.tried()
        units = []
        for unit in records:
            state = await connection.state(unit, watch=False)
            if state.active not in systemd.UP and await connection.is_enabled(unit):
                units.append(unit)
    except (SystemdUnreachable, SystemdError):
        return [unit for unit, record in records.items() if record.restore]
    finally:
        await connection.close()
    return units


def main() -> None:
    """Print the warning, if any unit needs one."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("state", type=Path, help="the state directory of the daemon")
    records = StateStore(parser.parse_args().state).units().records
    units = shlex.join(sorted(asyncio.run(_stopped(records)))) if records else ""
    if units:
        fix = f"If they may run here too, start them: systemctl start {units}"
        print(f"warning: these host services of VyosCluster stay stopped until the next boot: {units}", file=sys.stderr)
        print(f"Another router may run them now. {fix}", file=sys.stderr)


if __name__ == "__main__":
    main()
