"""Fixtures of the tests in virtual machines, their logs, and the table of outages."""

from collections.abc import Generator, Iterator
from contextlib import ExitStack

import pytest

from testbed.shell import TestbedError, Unavailable
from testbed.vm.api import LOGS, running
from vm.gateway import Gateway
from vm.kinds import CARDS
from vm.routers import Outages, Routers, started

_LOG_LINES = 60
_outages = pytest.StashKey[Outages]()


@pytest.fixture(scope="module")  # only one site can run at a time
def routers(request: pytest.FixtureRequest) -> Iterator[Routers]:
    """Boot two virtual machines, which the tests of a file share. r1 owns all groups at the start of each fault."""
    terminal = request.config.pluginmanager.getplugin("capturemanager").global_and_fixture_disabled
    outages = request.config.stash.setdefault(_outages, {})
    with ExitStack() as stack:
        with terminal():
            try:
                site = stack.enter_context(running("r1", "r2", cards=CARDS))
                routers = stack.enter_context(started(site, outages))
            except Unavailable:
                raise
            except TestbedError as error:
                pytest.fail(f"no virtual machines to test on: {error}", pytrace=False)
        yield routers


@pytest.fixture
def gateway() -> Iterator[Gateway]:
    """Boot three virtual machines with systemd. No daemon runs yet."""
    with running("node1", "node2", "outside", cards=(0, 1), systemd=True) as site:
        yield Gateway(site)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the end of each machine's logs to the report of a failed test."""
    report = yield
    if report.failed:
        for log in sorted(LOGS.glob("*.log")):
            lines = log.read_text(errors="replace").splitlines()[-_LOG_LINES:]
            report.sections.append((f"end of {log}", "\n".join(lines)))
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Print a Markdown table with a row for each interface kind."""
    measured = config.stash.get(_outages, {})
    kinds, faults = (list(dict.fromkeys(key[part] for key in measured)) for part in (0, 1))
    if measured:
        terminalreporter.section("seconds without an answer for the shared address")
        rows = [["interface", *faults], ["---"] * (len(faults) + 1)]
        rows += [[kind, *(measured.get((kind, fault), "") for fault in faults)] for kind in kinds]
        for row in rows:
            terminalreporter.write_line(f"| {' | '.join(row)} |")
