"""The command `testbed/testbed`."""

import inspect
import subprocess
import time
from collections.abc import Sequence

from testbed import lifecycle
from testbed.api import environment
from testbed.instruments.faults import Faults
from testbed.instruments.probe import Probe
from testbed.machines import nodes
from testbed.programs import packages
from testbed.programs.bins import bins, etcd_program
from testbed.shell import TestbedError, exit_code, in_parallel, progress, step

INSTALL = "testbed/testbed helm install vyos-cluster charts/vyos-cluster --namespace vyos-cluster --create-namespace"
"""Command that installs the chart. The testbed has the images under the chart's default names."""


class Commands:
    """The commands. Their arguments are those of the command line, and they return an exit code, or None for 0."""

    def deps(self, purpose: str = "test") -> None:
        """Install the missing Debian packages for test (the default), demo, vm, os, long or bench."""
        if purpose not in packages.SETS:
            raise TestbedError(f"deps: {purpose!r} is not valid; choose from {', '.join(packages.SETS)}")
        packages.install(packages.SETS[purpose])

    def bins(self) -> None:
        """Install Kubernetes, helm and etcd (once per machine)."""
        in_parallel(bins, etcd_program)

    def build(self) -> None:
        """Build everything that `up` needs, unless it is in the cache."""
        lifecycle.build()

    def check_cache(self) -> None:
        """Fail if a build has left a mount in the cache. Run it when no build is running."""
        if left := lifecycle.build_mounts():
            raise TestbedError(f"a build has left mounts behind; unmount them: {' '.join(left)}")

    def up(self) -> None:
        """Start three routers, a control plane and a client, and wait until the nodes are Ready."""
        lifecycle.up()
        print(f"export KUBECONFIG={lifecycle.KUBECONFIG}")
        progress(f"to install VyosCluster: {INSTALL}")

    def down(self) -> None:
        """Stop and remove everything, also after a crash."""
        if lifecycle.is_up():
            with step("removing the testbed"):
                lifecycle.down()
        else:
            lifecycle.down()  # removes the files of an `up` that failed early
            progress("the testbed is not running")

    def load(self) -> None:
        """Build changed images and load them into the running nodes."""
        with step("loading images"):
            nodes.load_images()

    def kubectl(self, *arguments: str) -> int:
        """Run kubectl with the testbed's API server."""
        return _client("kubectl", arguments)

    def helm(self, *arguments: str) -> int:
        """Run helm with the testbed's API server."""
        return _client("helm", arguments)

    def exec(self, node: str, command: str, *arguments: str) -> int:
        """Run COMMAND on NODE, such as journalctl or bash."""
        return subprocess.run(nodes.command(node, command, *arguments)).returncode

    def probe(self, address: str, seconds: str) -> None:
        """Ping ADDRESS from the client every 10 ms, and report lost replies."""
        with Probe(address) as probe:
            time.sleep(float(seconds))
        print(probe)

    def env(self) -> None:
        """Print settings for a shell: eval "$(testbed/testbed env)"."""
        print(f"export KUBECONFIG={lifecycle.KUBECONFIG} PATH={bins()}:$PATH")

    def fault(self, *arguments: str) -> int | None:
        """Inject a fault. Without arguments, list the faults."""
        return _call(Faults(), arguments)


def main(arguments: list[str]) -> int:
    """Run one command and return its exit code."""
    return exit_code("testbed", lambda: _call(Commands(), arguments), "interrupted")  # `up` removes what it started


def _call(target: Commands | Faults, arguments: Sequence[str]) -> int | None:
    """Call the method that the first argument names. Without arguments, list the methods."""
    methods = {name.replace("_", "-"): method for name, method in inspect.getmembers(target, inspect.ismethod)}
    if not arguments or arguments[0] in ("-h", "--help", "help"):
        for name, method in methods.items():
            words = [_usage(parameter) for parameter in inspect.signature(method).parameters.values()]
            print(f"  {' '.join([name, *words]):40} {inspect.getdoc(method)}")
        return None
    name, *rest = arguments
    if name not in methods:
        raise TestbedError(f"{name!r} is not valid; choose from {', '.join(methods)}")
    try:
        inspect.signature(methods[name]).bind(*rest)
    except TypeError as error:
        raise TestbedError(f"{name}: {error}") from None
    code: int | None = methods[name](*rest)
    return code


def _usage(parameter: inspect.Parameter) -> str:
    if parameter.kind is parameter.VAR_POSITIONAL:
        return f"{parameter.name.upper()} ..."
    return parameter.name.upper() if parameter.default is parameter.empty else f"[{parameter.name.upper()}]"


def _client(name: str, arguments: Sequence[str]) -> int:
    lifecycle.api_server()  # raises TestbedError if the testbed is not running
    return subprocess.run([str(bins() / name), *arguments], env=environment()).returncode
