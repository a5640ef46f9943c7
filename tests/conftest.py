"""Fixtures that several test folders share: an API server without nodes, the complete testbed, and a release on it."""

import gc
import logging
import os
from collections.abc import Generator, Iterator
from contextlib import AbstractContextManager, ExitStack

import pytest
from hypothesis import HealthCheck, settings

from testbed import lifecycle, pytest_plugin
from testbed.api import Testbed, running
from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.machines import nodes
from testbed.product import AGENTS_NAMESPACE, NAMESPACE, OPERATORS, Product
from testbed.shell import TestbedError, Unavailable

# pytest shows the values in a failed `assert` only in tests, in conftest.py, and in these helpers
pytest.register_assert_rewrite(
    "cli.converting",
    "daemon.support.address_worker",
    "daemon.support.lan_links",
    "documents.running",
    "e2e.example_gateway",
)

# `make test` uses fixed seeds, so that its results are reproducible. `make
# explore` (hack/explore.py) uses new seeds.
settings.register_profile("fixed", derandomize=True, database=None, deadline=None)
settings.register_profile(
    "explore",
    max_examples=1_000,
    database=None,
    deadline=None,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "fixed"))

FAILED = pytest.StashKey[bool]()
EXTENDED = (
    # These simulate whole clusters.
    "tests/sim/",
    "tests/core/test_cluster.py",
    # These start programs for each test.
    "tests/chart/test_pipelines.py",
    "tests/chart/test_prometheus.py",
    "tests/chart/test_release.py",
    "tests/chart/test_removed_owner.py",
    "tests/cli/test_lab.py",
    "tests/cli/test_member.py",
    "tests/daemon/scenarios/",
    "tests/documents/test_api_server.py",
    "tests/documents/test_lab.py",
    "tests/e2e/",
    "tests/operator/live/",
    "tests/stability/test_samples.py::test_daemon",
)
"""The tests whose IDs begin like this are left to `make test-all`, unless they have the marker `essential`."""
HOST_PROGRAMS = "tests/daemon/host/"
"""The tests in this directory use systemd or a shell, so all have the marker `host_programs`."""
FAST = "not (extended or slow or apiserver or netns or install or e2e or e2e_long or e2e_kind or e2e_vm or soak)"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add --keep-testbed, for work on end-to-end tests, and --rewrite-transcripts, for golden files."""
    text = "use the testbed that is up (or bring it up), with images as they are now, and leave it up"
    parser.addoption("--keep-testbed", action="store_true", help=text)
    parser.addoption("--rewrite-transcripts", action="store_true", help="rewrite the golden files")


def pytest_configure(config: pytest.Config) -> None:
    """Select the fast tests, unless the command line selects tests. `-m` in addopts would also filter named files."""
    has_paths = config.args_source is pytest.Config.ArgsSource.ARGS
    has_selection = any(config.getoption(option, None) for option in ("-m", "-k", "--last-failed", "--keep-testbed"))
    if not has_paths and not has_selection:
        config.option.markexpr = FAST


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Suspend the garbage collector during the collection of tests, of which it takes a third."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_itemcollected(item: pytest.Item) -> None:
    """Add the markers that follow from a test's directory, before `-m` selects by them."""
    if item.nodeid.startswith(EXTENDED) and not item.get_closest_marker("essential"):
        item.add_marker(pytest.mark.extended)
    if item.nodeid.startswith(HOST_PROGRAMS):
        item.add_marker(pytest.mark.host_programs)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Exclude fixtures from the time limit of a test, because the first build of the programs takes minutes.

    The longest builds come first, so that the workers end at about the same time.
    """
    items.sort(key=lambda item: not any(mark.kwargs.get("longest") for mark in item.iter_markers("building")))
    for item in items:
        builds = any(item.get_closest_marker(name) for name in ("apiserver", "e2e", "e2e_long"))
        if builds and not item.get_closest_marker("timeout"):  # only the closest marker counts
            item.add_marker(pytest.mark.timeout(func_only=True))


@pytest.fixture(scope="session")
def apiserver(request: pytest.FixtureRequest) -> Iterator[ApiServer]:
    """Return a real API server without nodes, shared by the whole session. Mark tests that use it with `apiserver`."""
    with ExitStack() as stack:
        with _on_terminal(request):
            try:
                api = stack.enter_context(run_apiserver(controller_manager=True))
            except TestbedError as error:
                pytest.fail(f"no API server to test with: {error}", pytrace=False)
        yield api


@pytest.fixture(scope="session")
def testbed(request: pytest.FixtureRequest) -> Iterator[Testbed]:
    """Return the running testbed, shared by the whole session. Mark tests that use it with `e2e`."""
    keep = request.config.getoption("--keep-testbed")
    with ExitStack() as stack:
        with _on_terminal(request):
            try:
                if not keep:
                    stack.enter_context(running())
                elif lifecycle.is_up():
                    nodes.load_images()
                else:
                    lifecycle.up()
            except Unavailable:
                raise
            except TestbedError as error:
                pytest.fail(f"no testbed to test on: {error}", pytrace=False)
        yield Testbed()
    if not keep:
        assert not lifecycle.traces()


@pytest.fixture(scope="session")
def release(testbed: Testbed, request: pytest.FixtureRequest) -> Product:
    """Install the chart and wait until it runs.

    It is removed with the testbed; tests/e2e/installation/test_uninstall.py tests its uninstallation.
    """
    product = Product(testbed)
    with _on_terminal(request):
        product.install_if_missing()
    lifecycle.restart_controller_manager()
    return product


@pytest.fixture
def product(release: Product, request: pytest.FixtureRequest) -> Iterator[Product]:
    """Return the release after all routers have recovered, and wait for that after the test, too.

    A test may have uninstalled the release.
    """
    release.install_if_missing()
    yield release
    if pytest_plugin.is_interrupted() and not request.config.getoption("--keep-testbed"):
        return
    if request.node.stash.get(FAILED, False):
        _print_diagnostics(release)
    release.testbed.mend()
    if release.installed():
        release.wait_rollout()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Record on a test that it failed, so that its fixtures can read it."""
    report = yield
    if report.when == "call" and report.failed:
        item.stash[FAILED] = True
    return report


def _print_diagnostics(product: Product) -> None:
    """Print the state that helps to find the cause. Pytest shows it with the failure."""
    kubectl = product.testbed.kubectl
    commands = [
        ("get", "vyosclusters", "-oyaml"),
        ("get", "pods", "-A", "-owide"),
        ("get", "events", "-A", "--sort-by=.metadata.creationTimestamp"),
        ("logs", f"-n{NAMESPACE}", OPERATORS, "--prefix", "--tail=60"),
    ]
    pods = ("get", "pods", f"-n{AGENTS_NAMESPACE}", "-oname")
    try:
        commands += [
            ("logs", f"-n{AGENTS_NAMESPACE}", pod, "--all-containers", "--prefix", "--tail=60")
            for pod in kubectl(*pods).split()
        ]
    except TestbedError as error:
        print(error)
    for command in commands:
        print(f"--- kubectl {' '.join(command)}")
        try:
            print(kubectl(*command))
        except TestbedError as error:
            print(error)


def _on_terminal(request: pytest.FixtureRequest) -> AbstractContextManager[None]:
    """Show progress lines on the terminal, although pytest captures the output."""
    manager = request.config.pluginmanager.getplugin("capturemanager")
    through: AbstractContextManager[None] = manager.global_and_fixture_disabled()
    return through


@pytest.fixture
def root_logger() -> Iterator[logging.Logger]:
    """Return the root logger, and restore its handlers and its level after the test."""
    root = logging.getLogger()
    handlers = root.handlers[:]
    level = root.level
    yield root
    root.handlers[:] = handlers
    root.setLevel(level)
