"""Load a part of pyroute2 without the rest, which other code can still import."""

from __future__ import annotations

import subprocess
import sys

import pytest


def python(code: str) -> str:
    """Run code in a new interpreter, and return its output."""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_only_used_modules_are_loaded() -> None:
    loaded = python("import sys, vyos_agent.daemon.kernel.rtnetlink; print(*sys.modules)").split()
    assert "pyroute2.netlink.rtnl.ifaddrmsg" in loaded
    assert not {"pyroute2.iproute", "pyroute2.ndb", "pyroute2.netlink.nlsocket"} & set(loaded)


@pytest.mark.parametrize(
    "code",
    [
        "from pyroute2 import IPRoute",
        "import pyroute2.iproute; IPRoute = pyroute2.iproute.IPRoute",
        "import pyroute2; assert pyroute2.__version__[0].isdigit() and pyroute2.netns; IPRoute = pyroute2.IPRoute",
    ],
)
def test_complete_library_can_still_be_imported(code: str) -> None:
    ours = (
        "from vyos_agent.daemon.kernel.rtnetlink import Kernel; from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg"
    )
    use = (
        "with IPRoute() as route: addresses = route.get_addr(index=1)\n"
        "assert all(type(message) is ifaddrmsg for message in addresses)\n"
        "Kernel().addresses(1); print(len(addresses) == len(Kernel().addresses(1)))"
    )
    assert python(f"{ours}\n{code}\n{use}") == "True"
    assert python(f"{code}\n{ours}\n{use}") == "True", "it must also work if the complete library was loaded first"


def test_unknown_name_raises_import_error() -> None:
    code = "import vyos_agent.daemon.kernel, pyroute2; print(hasattr(pyroute2, 'Surprise'), hasattr(pyroute2, '__x__'))"
    assert python(code) == "False False"
