"""How many requests a load sends, how many at once, and how they end."""

import signal
import threading
from contextlib import contextmanager

import pytest
import torch
import torch.distributed.checkpoint as dcp
from support import (
    SINGLE_PROCESS,
    CommittingPlanner,
    assert_same,
    blank,
    load_checkpoint,
    moved,
    put_model,
    run_ranks,
    upload,
)

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import Client
from objstore_rdma._config import SHORT_BYTES
from objstore_rdma._threads import handover
from objstore_rdma._torch import loader, reader, reads, safetensors_header
from objstore_rdma._transfer import read_plan
from objstore_rdma.checkpoint import StorageReader
from objstore_rdma.safetensors import iter_weights, load_into, read_header, save_file
from proxy import RAIL, as_other_store, proxy

LARGE = SHORT_BYTES // 4  # A tensor with this many floats gets a request of its own.

pytestmark = pytest.mark.filterwarnings(SINGLE_PROCESS, "ignore:.*use of fork")


@pytest.fixture(autouse=True)
def _small_windows(monkeypatch):
    monkeypatch.setattr(read_plan, "_SMALL_LOAD_WINDOW_BYTES", 8 << 20)


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield client


@contextmanager
def through(cluster, handle, **options):
    with proxy(cluster.endpoints[0], handle) as url, Client(url, devices=RAIL, **options) as client:
        yield client


@contextmanager
def ctrl_c_while_running(generator):
    """Signals repeatedly, because Python misses a signal that arrives just before it blocks."""
    done = threading.Event()

    def handle(*_):
        if generator.gi_running and not done.is_set():
            done.set()
            raise KeyboardInterrupt

    def send():
        while not done.wait(0.02):
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

    previous, sender = signal.signal(signal.SIGINT, handle), threading.Thread(target=send)
    sender.start()
    try:
        yield
    finally:
        done.set()
        sender.join()
        signal.signal(signal.SIGINT, previous)


def workers():
    return [thread for thread in threading.enumerate() if thread.name == "objstore"]


def reads_tensor(call):
    return call.method == "GET" and call.has_token


def put_shards(client, bucket, count, size):
    tensors = {f"{i:02}": torch.rand(size) for i in range(count)}
    put_model(client, bucket, "", [{name: tensor} for name, tensor in tensors.items()])
    return tensors


def test_small_files_share_requests(cluster, client, bucket, tmp_path):
    tensors, calls = put_shards(client, bucket, 12, 100), []
    dcp.save(tensors, storage_writer=dcp.FileSystemWriter(tmp_path, single_file_per_rank=False))
    upload(cluster, tmp_path, bucket, "stock/")
    with through(cluster, lambda call: calls.append(call) or call.forward()) as counted:
        for folder, planner, count in [
            ("stock", None, 4),
            ("stock", CommittingPlanner(), 4),
            ("", None, 7),
        ]:
            calls.clear()
            source = StorageReader(f"s3://{bucket}/{folder}", counted)
            assert_same(load_checkpoint(blank(tensors), source, planner=planner), tensors)
            assert len(calls) == count


@pytest.mark.parametrize(("size", "requests"), [(LARGE - 1, 0), (LARGE, 3)])
def test_only_large_tensors_get_their_own_requests(cluster, client, bucket, size, requests):
    tensors, calls = put_shards(client, bucket, 3, size), []
    with through(cluster, lambda call: calls.append(call) or call.forward()) as counted:
        source = StorageReader(f"s3://{bucket}", counted)
        assert_same(load_checkpoint(blank(tensors), source), tensors)
    assert sum(map(reads_tensor, calls)) == requests


@pytest.mark.parametrize("missing", [0, 1])
def test_only_a_header_beyond_the_guess_takes_another_request(
    cluster, client, bucket, monkeypatch, missing
):
    tensors, calls = {"a longer name": torch.rand(9), "b": torch.rand(9)}, []
    files = []
    for name, tensor in tensors.items():
        save_file(client, bucket, name, {name: tensor})
        files.append(client.head(bucket, name))
    expected = [(file, read_header(client, bucket, file.key)) for file in files]
    end = expected[0][1].tensors["a longer name"].start
    monkeypatch.setattr(safetensors_header, "_guess_end", lambda _: end - missing)
    with (
        through(cluster, lambda call: calls.append(call) or call.forward()) as counted,
        reads.Reads(counted, bucket) as load,
    ):
        assert list(safetensors_header.read_all(load, files).items()) == expected
    assert len(calls) == 1 + missing


def test_a_store_without_batches(cluster, client, bucket):
    tensors = put_shards(client, bucket, 3, 100)
    with through(cluster, as_other_store, transport="http") as other:
        assert_same(dict(iter_weights(f"s3://{bucket}", other)), tensors)


def test_large_tensors_bypass_the_read_ahead_for_a_planner(client, bucket, monkeypatch):
    class Tagged(torch.Tensor):
        pass

    monkeypatch.setattr(reader, "_MAX_COPIED_BYTES", 100)
    tensors = {name: torch.rand(n) for name, n in zip("abcde", [5, 50, 5, 50, 5], strict=True)}
    put_model(client, bucket, "", [tensors])
    state = blank(tensors) | {"d": torch.zeros(50).as_subclass(Tagged)}
    load_checkpoint(state, StorageReader(f"s3://{bucket}", client), planner=CommittingPlanner())
    assert_same(state, tensors)


def test_files_and_conversions_use_all_threads_and_no_more(cluster, client, bucket, monkeypatch):
    monkeypatch.setattr(loader, "_MAX_SCRATCH_BYTES", 4 * LARGE + loader._RANGE_BYTES)
    tensors, wide = put_shards(client, bucket, 6, LARGE), torch.rand(4 * LARGE)
    save_file(client, bucket, "wide", {"w": wide})
    pair, connections = threading.Barrier(2, timeout=PATIENCE_SECONDS), set()

    def in_pairs(call):
        if reads_tensor(call):
            connections.add(threading.current_thread())
            pair.wait()
        return call.forward()

    with through(cluster, in_pairs, threads=2) as paired:
        assert_same(
            load_checkpoint(blank(tensors), StorageReader(f"s3://{bucket}", paired)), tensors
        )
        assert_same(dict(iter_weights(f"s3://{bucket}", paired)), tensors)
        load_into(paired, bucket, "wide", state := {"w": torch.zeros_like(wide).double()})
    assert_same(state["w"], wide.double())
    assert len(connections) == 2


def test_read_ahead_crosses_files_up_to_its_limit(client, bucket):
    put_shards(client, bucket, 6, LARGE)
    for limit, expected in [(0, [2, 3, 4, 5, 6, 6]), (3, [4, 5, 6, 6, 6, 6])]:
        before, read = moved(client), []
        for _ in iter_weights(f"s3://{bucket}", client, read_ahead=limit * 4 * LARGE):
            wait_until(lambda: not workers(), "the read-ahead")
            read.append((moved(client) - before) // (4 * LARGE))
        assert read == expected


@pytest.mark.parametrize("end", ["close", "drop", "under a lock", "interrupt", "fork"])
def test_ending_an_iterator_with_unanswered_requests(cluster, client, bucket, monkeypatch, end):
    tensors, held, release = put_shards(client, bucket, 4, LARGE), [], threading.Event()

    def hold(call):
        if reads_tensor(call) and "model-00001" not in call.path:
            held.append(call)
            release.wait(2 * PATIENCE_SECONDS)
            if end != "fork":
                return None
        return call.forward()

    def use_in_child(rank):
        with pytest.raises(RuntimeError, match="before a fork"):
            next(weights)

    with through(cluster, hold, threads=2, timeout=1000) as stalled:
        try:
            weights = iter_weights(f"s3://{bucket}", stalled, read_ahead=16 * LARGE)
            first = next(weights)
            wait_until(lambda: len(held) == 2, "the read-ahead")
            if end == "close":
                weights.close()
            elif end == "drop":
                weights = None
            elif end == "under a lock":  # as the garbage collector may
                with stalled._local._lanes[1].lock:
                    handover.at_level(1, weights.close)
            elif end == "interrupt":
                with ctrl_c_while_running(weights), pytest.raises(KeyboardInterrupt):
                    next(weights)
            else:
                run_ranks(1, use_in_child)
                release.set()
                assert_same(dict([first, *weights]), tensors)
            wait_until(lambda: not workers(), "the threads to end")
            assert (len(held), stalled.stats().retries) == (3 if end == "fork" else 2, 0)
        finally:
            release.set()
