"""Which adapters the client uses for a GPU, and what happens if they do not reach it."""

import ctypes
import multiprocessing
import os
import random
import threading
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from gpu_driver import (
    CONTENTS,
    GPU_BYTES,
    GPUS,
    clean_driver,
    clear,
    enable,
    gpu_array,
    numa_nodes,
    set_fault,
    variable,
)

from harness import prove_ports
from objstore_rdma import Client, DeadlineError, Error, FallbackWarning, deadline
from objstore_rdma._buffers import cuda
from objstore_rdma._rdma import gpu_paths

SIZE = 20_000
DATA = random.Random(5).randbytes(SIZE)
BAD_TOKENS = 'objstore_s3_rdma_failures_total{cause="remote_access"}'
BOTH = {"mlx5_0", "mlx5_1"}

pytestmark = pytest.mark.filterwarnings("ignore::objstore_rdma.errors.FallbackWarning")


@pytest.fixture(autouse=True)
def _driver_and_object(cluster, bucket, monkeypatch):
    monkeypatch.setattr(gpu_paths, "SHORT_BYTES", 0)  # see gpu_choice_cases.py
    monkeypatch.setattr("objstore_rdma._transfer.download._MAX_UNCHECKED_BYTES", 0)
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=DATA)
    with clean_driver():
        enable("has_dmabuf")
        yield


@pytest.fixture
def client(cluster):
    with connect(cluster) as client:
        yield client


@pytest.fixture
def clock(monkeypatch):
    """Verdicts age only when the test changes `now`."""
    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr(gpu_paths, "time", clock)
    return clock


@pytest.fixture
def _two_sockets(monkeypatch):
    """GPU 0 is on the NUMA node of mlx5_0, and GPU 1 on that of mlx5_1. Either may be used."""
    monkeypatch.setenv("OBJSTORE_GPU", "direct")
    with numa_nodes(gpus=[0, 1], adapters=[0, 1]):
        yield


def connect(cluster, **options):
    options = {"require_rdma": True, "checksum": False} | options
    return prove_ports(Client(cluster.endpoints[0], **options))


def get(client, bucket, at=0):
    ctypes.memset(CONTENTS + at, 0, SIZE)
    client.get_into(bucket, "key", gpu_array(SIZE, at))
    assert ctypes.string_at(CONTENTS + at, SIZE) == DATA


def batch(client, bucket, at=0):
    ctypes.memset(CONTENTS + at, 0, SIZE)
    client.get_batch(bucket, ["key"], gpu_array(SIZE, at))
    assert ctypes.string_at(CONTENTS + at, SIZE) == DATA


def put(client, bucket, at=0):
    data = os.urandom(SIZE)
    ctypes.memmove(CONTENTS + at, data, SIZE)
    client.put_from(bucket, "up", gpu_array(SIZE, at))
    assert client.get_bytes(bucket, "up") == data


def staged(client):
    return client.stats().fallbacks.get("gpu", 0)


def take_down(cluster, client, adapter):
    """Returns once the link is down. An idle device may take 10 ms, but a query updates it."""
    cluster.client_faults(f"down any 0 -1 {adapter}")
    with client._open() as transport:
        assert [rail.name for rail in transport.rails if not rail.is_active()] == [f"{adapter}:1"]


def adapters(cluster, move, client, bucket, at=0):
    """Returns the adapters that carry four transfers."""
    cluster.forget_accesses()
    for _ in range(4):
        move(client, bucket, at)
    ours = [access for access in cluster.accesses() if access["Of"] == os.getpid()]
    return {access["Responder"]["Device"] for access in ours}


@pytest.mark.parametrize("transport", ["dc", "rc"])
@pytest.mark.parametrize(
    "fault", ["none", "misdirected", "misdirected writes", "refused", "refused writes"]
)
def test_only_the_faulty_direction_is_staged(cluster, bucket, transport, fault):
    set_fault(fault)
    bad_tokens = cluster.metric(BAD_TOKENS, 0)
    for move, registered in [(get, False), (batch, False), (put, False), (get, True), (put, True)]:
        with (
            connect(cluster, transport=transport) as client,
            client.register(gpu_array(SIZE)) if registered else nullcontext(),
        ):
            before = staged(client)
            move(client, bucket)
            works = fault == "none" or (move is put and fault.endswith("writes"))
            assert staged(client) - before == (not works)
    assert cluster.metric(BAD_TOKENS, 0) == bad_tokens


def test_wrong_bytes_are_not_even_an_old_version(cluster, bucket, client):
    cluster.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    set_fault("misdirected")
    with pytest.warns(
        FallbackWarning, match=r"cannot read from GPU 0 \(0000:a0:00.0\).*IOMMU.*ACS"
    ):
        put(client, bucket)
    assert len(cluster.s3.list_object_versions(Bucket=bucket, Prefix="up")["Versions"]) == 1


def test_nothing_is_written_through_a_mapping_that_reads_wrong_bytes(bucket, client):
    set_fault("misdirected")
    stray = (ctypes.c_char * GPU_BYTES).from_address(variable("stray_contents").value)
    before = zlib.crc32(stray)
    get(client, bucket)
    assert zlib.crc32(stray) == before


@pytest.mark.parametrize("data", [DATA, bytes(SIZE)], ids=["same", "zeros"])
def test_a_buffer_that_already_has_the_bytes_proves_nothing(cluster, bucket, data):
    set_fault("misdirected writes")
    ctypes.memmove(CONTENTS, data, SIZE)
    with connect(cluster, devices="mlx5_0") as client:
        client.put_bytes(bucket, "first", data)
        client.get_into(bucket, "first", gpu_array(SIZE))
        get(client, bucket)


@pytest.mark.parametrize(
    ("fault", "gpus"), [("none", 1), ("misdirected writes", 1), ("refused writes", GPUS)]
)
def test_concurrent_first_transfers_share_one_test(
    cluster, bucket, client, monkeypatch, fault, gpus
):
    tested, find_fault = [], gpu_paths._find_fault

    def record(path, *arguments, **options):
        tested.append(path)
        return find_fault(path, *arguments, **options)

    monkeypatch.setattr(gpu_paths, "_find_fault", record)
    set_fault(fault)
    bad_tokens = cluster.metric(BAD_TOKENS, 0)
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda i: get(client, bucket, i % gpus * GPU_BYTES + i * SIZE), range(32)))
    assert gpus <= len(tested) == len(set(tested))
    assert staged(client) == (0 if fault == "none" else 32)
    assert cluster.metric(BAD_TOKENS, 0) == bad_tokens


def test_a_verdict_holds_for_one_gpu_and_one_adapter(cluster, bucket, client, clock):
    set_fault("misdirected", gpus=[1], adapters=[0])
    for _ in range(2):
        assert adapters(cluster, get, client, bucket) == BOTH
        assert adapters(cluster, get, client, bucket, GPU_BYTES) == {"mlx5_1"}
        clock.now += 86400
    assert client.stats().fallbacks == {"gpu_adapter": 1}

    take_down(cluster, client, "mlx5_1")
    assert adapters(cluster, get, client, bucket, GPU_BYTES) == {"mlx5_0"}
    assert staged(client) == 4


def test_a_verdict_on_dmabuf_says_nothing_about_peermem(cluster, bucket):
    set_fault("misdirected peermem")
    enable("has_peermem")
    with connect(cluster, devices="mlx5_0") as client:
        get(client, bucket)
        clear("has_dmabuf")
        get(client, bucket)
        assert staged(client) == 1


@pytest.mark.parametrize("cause", ["error loopback 12 -1", "error loopback 10 -1", "full GPU"])
def test_a_test_that_cannot_run_is_repeated_later(
    cluster, bucket, client, clock, monkeypatch, cause
):
    if cause == "full GPU":
        monkeypatch.setattr(gpu_paths, "_scratch", {})
        enable("is_full")
    else:
        cluster.client_faults(cause)
    with pytest.warns(FallbackWarning, match="cannot test whether"):
        get(client, bucket)
    cluster.client_faults()
    clear("is_full")
    get(client, bucket)
    clock.now += gpu_paths._UNKNOWN_SECONDS
    assert adapters(cluster, get, client, bucket) == BOTH
    assert staged(client) == 2


@pytest.mark.parametrize("wait", ["for another test", "for the adapter"])
def test_a_deadline_ends_a_wait_and_is_no_verdict(cluster, bucket, client, wait):
    version = client.head(bucket, "key")
    cluster.client_faults("pause any 0 -1")
    with (
        gpu_paths._testing.setdefault(1, threading.Lock())
        if wait == "for another test"
        else nullcontext(),
        pytest.raises(DeadlineError),
        deadline(0.2),
    ):
        client.get_into(bucket, "key", gpu_array(SIZE), version=version)
    cluster.client_faults()
    assert adapters(cluster, get, client, bucket) == BOTH
    assert not client.stats().fallbacks


def test_a_network_failure_is_no_verdict(cluster, bucket):
    with connect(cluster, devices="mlx5_0") as client:
        cluster.faults("error write 12 1", node=0)  # retry exceeded
        get(client, bucket)
        get(client, bucket)
        assert (client.stats().retries, client.stats().fallbacks) == (1, {})


def test_a_path_that_breaks_later_costs_one_bad_token(cluster, bucket, client, clock):
    def read_to_every_gpu():
        for gpu in range(GPUS):
            get(client, bucket, gpu * GPU_BYTES)

    read_to_every_gpu()
    bad_tokens = cluster.metric(BAD_TOKENS, 0)
    set_fault("refused writes", gpus=range(GPUS - 1))
    read_to_every_gpu()
    assert staged(client) == GPUS
    clock.now += gpu_paths._REFUSED_SECONDS
    read_to_every_gpu()
    assert staged(client) == 2 * GPUS - 1
    assert cluster.metric(BAD_TOKENS, 0) == bad_tokens + 1


def test_a_fork_during_a_test_neither_hangs_nor_harms_the_parent(bucket, client):
    def child():
        with pytest.raises(Error, match="after fork"):
            get(client, bucket)
        host = bytearray(SIZE)
        client.get_into(bucket, "key", host)
        assert host == DATA
        client.close()

    set_fault("misdirected")
    get(client, bucket)
    retries = client.stats().retries
    with gpu_paths._testing.setdefault(1, threading.Lock()):
        process = multiprocessing.get_context("fork").Process(target=child)
        process.start()
    process.join()
    assert process.exitcode == 0
    for _ in BOTH:
        get(client, bucket)
    assert client.stats().retries == retries


def test_verdicts_need_no_transfer(client):
    set_fault("refused writes", gpus=[2])
    with client._open() as transport:
        paths, rail = transport.gpu_paths, transport.rails[0]
        states = [paths.verdict(gpu, rail, writes=True).state for gpu in cuda.gpus()]
    assert states == ["passed"] * 2 + ["failed"] + ["passed"] * 5


@pytest.mark.usefixtures("_two_sockets")
@pytest.mark.parametrize("fault", ["none", "refused"])
def test_a_near_adapter_that_reaches_no_node_never_sees_the_gpu(cluster, bucket, fault):
    set_fault(fault, adapters=[1])
    cluster.client_faults("blackhole any 0 -1 mlx5_0")
    with Client(require_rdma=True, checksum=False) as client, client.register(gpu_array(SIZE)):
        for move in get, put:
            assert adapters(cluster, move, client, bucket) == {"mlx5_1"}
        assert {p.rail.name for p in client._local.transports()[0].gpu_paths._verdicts} == {
            "mlx5_1:1"
        }
    assert bool(staged(client)) == (fault == "refused")


@pytest.mark.usefixtures("_two_sockets")
def test_a_gpu_uses_its_nearest_adapter_unless_devices_are_named(cluster, bucket):
    with connect(cluster, checksum=True) as client:  # which stages uploads
        for move in (get, put):
            used = [adapters(cluster, move, client, bucket, i * GPU_BYTES) for i in range(3)]
            assert used == [{"mlx5_0"}, {"mlx5_1"}, BOTH]
    for devices in (BOTH, {"mlx5_1"}):
        with connect(cluster, devices=devices) as client:
            assert adapters(cluster, get, client, bucket) == devices


@pytest.mark.usefixtures("_two_sockets")
@pytest.mark.parametrize("trouble", ["port", "path"])
def test_a_far_adapter_takes_over(cluster, bucket, client, trouble):
    if trouble == "path":
        set_fault("refused", adapters=[0])
    with client.register(gpu_array(SIZE)):
        (kept,) = client._local.transports()[0].registry._buffers
        assert [key.rail.name for key in kept._keys] == [f"mlx5_{trouble == 'path':d}:1"]
        get(client, bucket)
        if trouble == "port":
            take_down(cluster, client, "mlx5_0")
        assert adapters(cluster, get, client, bucket) == {"mlx5_1"}
    assert not staged(client)
