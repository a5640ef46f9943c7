"""Log in to a machine of the testbed from the client, with the real ssh."""

from testbed import layout
from testbed.machines import network, seed

OPTIONS = (
    "-F none -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null"
    " -o LogLevel=ERROR -o ConnectTimeout=3"
)


def ssh_command(address: str, *words: str) -> list[str]:
    """Return the command line that runs a command as root at an address."""
    login = ("-i", str(seed.SSH_KEY), f"root@{address}")
    return network.inside(layout.netns("client"), "ssh", *OPTIONS.split(), *login, *words)
