"""Fixtures and rules for all test folders. docs/testing.md says how to run each folder."""

import gc
import os
import signal
import threading
import uuid

import pytest

from harness import PATIENCE_SECONDS, Cluster


def pytest_collection_modifyitems(config, items):
    wanted = {"soak": os.environ.get("E2E_SOAK"), "nvidia": config.getoption("-m") == "nvidia"}
    for marker, is_wanted in wanted.items():
        if not is_wanted:
            unwanted = [item for item in items if item.get_closest_marker(marker)]
            config.hook.pytest_deselected(items=unwanted)
            items[:] = [item for item in items if item not in unwanted]


def pytest_sessionfinish(session):
    """CI has every tool but a GPU, so any other skip there is a test that runs nowhere."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    skips = reporter.stats.get("skipped", [])
    if os.environ.get("CI") == "true" and any("real_gpu" not in skip.keywords for skip in skips):
        reporter.write_line("\nFAILED: CI=true allows no skipped test")
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


@pytest.fixture(scope="session")
def session_cluster():
    """The cluster for fixtures that outlive a test. Tests use `cluster`."""
    if "E2E_CLUSTER" not in os.environ:
        pytest.exit("these tests need nodes; run: E2E=1 go test ./e2e/s3rdma -run TestPython", 2)
    return Cluster.from_environment()


@pytest.fixture
def cluster(session_cluster):
    """Four healthy nodes. Nodes and adapters are restored after the test."""
    session_cluster.forget_accesses()
    yield session_cluster
    session_cluster.restore()


@pytest.fixture
def bucket(cluster):
    """The name of a new, empty bucket."""
    name = f"test-{uuid.uuid4().hex[:12]}"
    cluster.s3.create_bucket(Bucket=name)
    return name


@pytest.fixture
def no_collections():
    """Python drops an exception that a signal handler raises inside a finalizer."""
    gc.disable()
    yield
    gc.enable()


@pytest.fixture
def interrupt(no_collections):
    """A function that presses Ctrl-C, and blocks until the test has ended."""
    ended, handled = threading.Event(), threading.Event()

    def handle(*_):
        if not handled.is_set():
            handled.set()
            raise KeyboardInterrupt

    def press():
        while not handled.wait(0.05):  # a signal just before a system call does not end that call
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
        ended.wait(PATIENCE_SECONDS)

    signal.signal(signal.SIGUSR1, handle)
    yield press
    ended.set()


@pytest.fixture(params=[True, False], ids=["write-ids", "multipart"])
def write_ids(request, monkeypatch):
    """Whether clients see that the nodes have write IDs. If not, every upload is multipart."""
    if not request.param:
        monkeypatch.setattr("objstore_rdma._net.features.Features.has_write_ids", False)
    return request.param
