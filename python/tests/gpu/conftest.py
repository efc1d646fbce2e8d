"""Fixtures for tests that need only a GPU, real or emulated, and a store at AWS_ENDPOINT_URL."""

import os
import uuid
import warnings

import pytest
from gpus import ADAPTER, EMULATED, MIB, REACHABLE, EmulatedGpu, RealGpu

from objstore_rdma import Client
from objstore_rdma.errors import FallbackWarning

# "fallback" asks for the direct path, whose test must then find that it does not work.
PATHS = ["staged"] if ADAPTER == "none" else ["direct" if REACHABLE else "fallback", "staged"]
TRANSPORT = {"transport": "http"} if ADAPTER == "none" else {"require_rdma": True}


def pytest_runtest_setup(item):
    if EMULATED and (marker := item.get_closest_marker("real_gpu")):
        pytest.skip(f"the emulated driver {marker.args[0]}")


@pytest.fixture(autouse=True)
def gpu(request, monkeypatch):
    if "E2E_ADAPTER" not in os.environ:
        pytest.exit("these tests need a node and a GPU; run: make test-gpu", 2)
    monkeypatch.setenv("OBJSTORE_GPU", "auto" if REACHABLE else "staged")
    warnings.filterwarnings("ignore", "torch.distributed is disabled")
    if ADAPTER != "none":
        warnings.simplefilter("error", FallbackWarning)
    on_side_stream = getattr(request, "param", "default") == "side"
    with (EmulatedGpu if EMULATED else RealGpu)(on_side_stream).open(monkeypatch) as opened:
        yield opened


@pytest.fixture
def bucket():
    """The name of a new bucket, which is emptied after the test."""
    name = f"test-{uuid.uuid4().hex[:12]}"
    with Client(transport="http") as client:
        client.create_bucket(name)
        yield name
        for stored in list(client.list_objects(name)):
            client.delete(name, stored.key)


@pytest.fixture
def new_client(gpu):
    """A function that returns a client, which does not fall back to HTTP if there is an adapter."""
    clients = []

    def create(**options):
        clients.append(Client(**TRANSPORT, **options))
        return clients[-1]

    yield create
    for client in clients:
        client.close()


@pytest.fixture(params=PATHS)
def client(request, new_client, monkeypatch):
    """A client for each path. The test must move a long tensor, which proves the path."""
    path = request.param
    monkeypatch.setenv("OBJSTORE_GPU", "staged" if path == "staged" else "direct")
    if path == "fallback":
        warnings.simplefilter("ignore", FallbackWarning)
    client = new_client(checksum=False, part_size=5 * MIB)
    yield client
    stats = client.stats()
    assert stats.gpu_direct_bytes + stats.gpu_staged_bytes
    assert bool(stats.gpu_direct_bytes) == (path == "direct"), stats
    assert ("gpu" in stats.fallbacks) == (path == "fallback"), stats
