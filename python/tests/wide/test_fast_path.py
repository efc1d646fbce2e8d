"""What checkpoints cost on twelve nodes at 8+4, with RDMA between them."""

import itertools
import random
from contextlib import contextmanager

import pytest
import torch
import torch.distributed.checkpoint as dcp

from harness import prove_ports, wait_until
from objstore_rdma import Client
from objstore_rdma._net.attempt import PROBE
from objstore_rdma._net.http import Channel
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.safetensors import load_into, save_file

KIB, MIB = 1 << 10, 1 << 20
SIZE = 128 * MIB
SIZES = [64 * KIB, *(n * MIB for n in (1, 4, 5, 6, 8, 12, 17))]
SERIES = {
    "parts": 'objstore_s3_requests_total{op="UploadPart"}',
    "completions": 'objstore_s3_requests_total{op="CompleteMultipartUpload"}',
    "tcp": 'objstore_shard_bytes_total{op="put",transport="tcp"}',
    "rdma": 'objstore_shard_bytes_total{op="put",transport="rdma"}',
}

pytestmark = pytest.mark.filterwarnings("ignore:torch.distributed is disabled")


@pytest.fixture(scope="module")
def client(session_cluster):
    with Client(session_cluster.endpoints, require_rdma=True) as client:
        yield prove_ports(client)


@pytest.fixture
def sent_requests(monkeypatch):
    """Every HTTP request of this process, except the background probes of its ports."""
    requests, send = [], Channel.send

    def record(channel, signer, request, *arguments):
        if request.path != PROBE.path:
            requests.append(request)
        return send(channel, signer, request, *arguments)

    monkeypatch.setattr(Channel, "send", record)
    return requests


def make_state(sizes, total=SIZE):
    """Returns tensors of the given sizes in turn. The last takes whatever is left."""
    state, left, upcoming = {}, total, itertools.cycle(sizes)
    while left:
        size = next(upcoming)
        size = left if left < size + 64 * KIB else size
        state[str(len(state))] = torch.empty(size // 8, dtype=torch.int64).random_()
        left -= size
    return state


def mixture():
    return random.Random(72).choices(SIZES, k=100)


def assert_loads(state, load):
    loaded = {name: torch.empty_like(tensor) for name, tensor in state.items()}
    load(loaded)
    assert all(torch.equal(loaded[name], tensor) for name, tensor in state.items())


@contextmanager
def on_the_fast_path(cluster):
    def counted(name):
        return cluster.metric(SERIES[name]) - before[name]

    before = {name: cluster.metric(series) for name, series in SERIES.items()}
    yield
    # A node counts a request just after it has answered.
    wait_until(lambda: counted("completions") == 1, "the count of the last request")
    parts, tcp, rdma = map(counted, ("parts", "tcp", "rdma"))
    print(f"{parts:.0f} parts; {tcp / (tcp + rdma):.2%} of remote shard bytes by TCP")
    assert 2 <= parts <= 9
    assert rdma > SIZE
    assert tcp <= 0.05 * (tcp + rdma)


@pytest.mark.parametrize(
    "sizes",
    [
        pytest.param([64 * KIB], id="64KiB"),
        *(pytest.param([s], id=f"{s // MIB}MiB") for s in SIZES[1:]),
        pytest.param(mixture(), id="mixture"),
    ],
)
def test_a_save_sends_few_parts_whose_shards_use_rdma(cluster, client, bucket, sizes):
    state, url = make_state(sizes), f"s3://{bucket}/step"
    with on_the_fast_path(cluster):
        dcp.save(state, storage_writer=StorageWriter(url, client))
    assert_loads(state, lambda loaded: dcp.load(loaded, storage_reader=StorageReader(url, client)))


def test_so_does_a_safetensors_file(cluster, client, bucket):
    state = make_state([6 * MIB])
    with on_the_fast_path(cluster):
        save_file(client, bucket, "model", state)
    assert_loads(state, lambda loaded: load_into(client, bucket, "model", loaded))


def test_a_load_of_256_tensors_takes_at_most_20_requests(client, bucket, sent_requests):
    state, url = make_state([MIB], 256 * MIB), f"s3://{bucket}/step"
    dcp.save(state, storage_writer=StorageWriter(url, client))
    sent_requests.clear()
    assert_loads(state, lambda loaded: dcp.load(loaded, storage_reader=StorageReader(url, client)))
    print(f"{len(sent_requests)} requests")
    assert 2 < len(sent_requests) <= 20
