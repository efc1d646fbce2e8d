"""When GPU memory is staged by choice, and how the statistics count each path."""

import ctypes
import os
import pickle
import random
from contextlib import nullcontext

import gpu_driver
import pytest
from gpu_driver import (
    GPU_BYTES,
    clean_driver,
    clear,
    enable,
    gpu_accesses,
    numa_nodes,
    set_fault,
    variable,
)

from harness import prove_ports, wait_until
from objstore_rdma import BatchEntry, Client, FallbackWarning
from objstore_rdma._config import SHORT_BYTES
from proxy import RAIL, proxy

LONG = SHORT_BYTES
DATA = random.Random(9).randbytes(2 * LONG)
KIB16 = 16 << 10
START = 2 * gpu_driver.ALLOCATION_BYTES  # of an allocation that holds any array here
CONTENTS = gpu_driver.CONTENTS + START

pytestmark = pytest.mark.filterwarnings("error::objstore_rdma.errors.FallbackWarning")


@pytest.fixture(scope="module")
def bucket(session_cluster):
    name = f"choice-{os.urandom(6).hex()}"
    session_cluster.s3.create_bucket(Bucket=name)
    session_cluster.s3.put_object(Bucket=name, Key="key", Body=DATA)
    return name


@pytest.fixture(autouse=True)
def _driver():
    with clean_driver():
        enable("has_dmabuf")
        yield


def gpu_array(size, at=0):
    return gpu_driver.gpu_array(size, START + at)


def connect(endpoints, **options):
    return prove_ports(Client(endpoints, **{"require_rdma": True, "checksum": False} | options))


def get(client, bucket, size=LONG, at=0):
    ctypes.memset(CONTENTS + at, 0, size)
    client.get_into(bucket, "key", gpu_array(size, at), 0)
    assert ctypes.string_at(CONTENTS + at, size) == DATA[:size]


def put(client, bucket, size=LONG, at=0):
    data = os.urandom(size)
    ctypes.memmove(CONTENTS + at, data, size)
    client.put_from(bucket, "up", gpu_array(size, at))
    assert client.get_bytes(bucket, "up") == data


def batch(client, bucket, size=LONG, at=0):
    """The body is at the end of a buffer that is never short."""
    ctypes.memset(CONTENTS + at, 0, 2 * LONG)
    entry = BatchEntry("key", length=size, at=2 * LONG - size)
    client.get_batch(bucket, [entry], gpu_array(2 * LONG, at))
    assert ctypes.string_at(CONTENTS + at, 2 * LONG) == DATA[:size].rjust(2 * LONG, b"\0")


def path(cluster, client, move, *arguments):
    """Returns "staged", or the adapter that has accessed the GPU."""
    cluster.forget_accesses()
    move(client, *arguments)
    (taken,) = {access["Responder"]["Device"] for access in gpu_accesses(cluster)} or {"staged"}
    return taken


def test_fifty_short_reads_take_fifty_requests_and_no_registration(cluster, bucket):
    calls = []

    def record(call):
        calls.append((call.method, call.has_token))
        return call.forward()

    with proxy(cluster.endpoints[0], record) as url, connect(url, devices=RAIL) as client:
        get(client, bucket, KIB16)  # this registers one block of the pool
        calls.clear()
        clear("host_regions")
        for i in range(50):
            get(client, bucket, KIB16, i * KIB16)
    assert calls == [("GET", True)] * 50
    assert not any(variable(f"{kind}_regions") for kind in ("host", "dmabuf", "peermem"))


def test_staging_beyond_the_pinned_pool_also_reuses_its_key(cluster, bucket, monkeypatch):
    monkeypatch.setenv("OBJSTORE_GPU", "staged")
    monkeypatch.setattr("objstore_rdma._buffers.cuda.Allocation.borrow_pinned", lambda *_: None)
    with connect(cluster.endpoints, devices=RAIL) as client:
        clear("host_regions")
        for move in get, put, batch, batch:
            move(client, bucket)
    assert variable("host_regions").value == 2  # a batch's block is larger


@pytest.mark.parametrize(("mode", "taken"), [("", "staged"), ("direct", "mlx5_0")])
def test_tensors_of_a_load_share_a_window_unless_the_mode_is_direct(
    cluster, bucket, monkeypatch, mode, taken
):
    def load(client):
        ctypes.memset(CONTENTS, 0, 2 * LONG)
        client.get_ranges(bucket, "key", [(at, gpu_array(LONG, at)) for at in (0, LONG)])
        assert ctypes.string_at(CONTENTS, 2 * LONG) == DATA

    monkeypatch.setenv("OBJSTORE_GPU", mode)
    with connect(cluster.endpoints, devices="mlx5_0") as client:
        assert path(cluster, client, load) == taken


def test_a_short_read_of_the_wrong_size_leaves_the_gpu_untouched(cluster, bucket):
    ctypes.memset(CONTENTS, 7, KIB16)
    with connect(cluster.endpoints) as client, pytest.raises(ValueError, match="the buffer has"):
        client.get_into(bucket, "key", gpu_array(KIB16))
    assert ctypes.string_at(CONTENTS, KIB16) == b"\7" * KIB16


@pytest.mark.soak
@pytest.mark.parametrize("move", [get, put, batch])
@pytest.mark.parametrize("mode", ["", "direct", "staged"])
def test_a_transfer_is_direct_if_it_is_long_or_registered(cluster, bucket, monkeypatch, mode, move):
    monkeypatch.setenv("OBJSTORE_GPU", mode)
    direct = "staged" if mode == "staged" else "mlx5_0"
    with connect(cluster.endpoints, devices="mlx5_0") as client:
        assert path(cluster, client, move, bucket, LONG - 1) == "staged"
        assert path(cluster, client, move, bucket, LONG) == direct
        with client.register(gpu_array(2 * LONG)):
            assert path(cluster, client, move, bucket, KIB16) == direct
        assert path(cluster, client, move, bucket, KIB16) == "staged"
    assert bool(variable("dmabuf_regions")) == (mode != "staged")


@pytest.mark.soak
@pytest.mark.parametrize("registered", [False, True])
@pytest.mark.parametrize(
    ("mode", "far"), [("auto", "staged"), (" Direct", "mlx5_0")], ids=["auto", "direct"]
)
def test_a_gpu_on_another_numa_node_is_staged(cluster, bucket, monkeypatch, mode, far, registered):
    monkeypatch.setenv("OBJSTORE_GPU", mode)
    with numa_nodes(gpus=[0, 1], adapters=[0]), connect(None, devices="mlx5_0") as client:
        for gpu, expected in enumerate(["mlx5_0", far, "mlx5_0"]):  # the last one's is unknown
            at = gpu * GPU_BYTES
            clear("dmabuf_regions")
            with client.register(gpu_array(2 * LONG, at)) if registered else nullcontext():
                for move in get, put, batch:
                    assert path(cluster, client, move, bucket, LONG, at) == expected
            assert bool(variable("dmabuf_regions")) == (expected != "staged")
        assert client.stats().dc_bytes == 9 * LONG


@pytest.mark.parametrize("devices", ["", "mlx5_0,mlx5_1"])
def test_a_gpu_is_staged_only_while_its_near_port_is_down(cluster, bucket, monkeypatch, devices):
    monkeypatch.setattr("objstore_rdma._net.ports._RETEST_SECONDS", 0.1)
    monkeypatch.setattr("objstore_rdma._net.ports._DECLINE_SECONDS", 0.1)
    with numa_nodes(gpus=[0], adapters=[0, 1]), connect(None, devices=devices) as client:
        assert [path(cluster, client, get, bucket) for _ in range(2)] == ["mlx5_0"] * 2
        cluster.client_faults("down any 0 -1 mlx5_0")
        assert not client._local.transports()[0].rails[0].is_active()
        assert [path(cluster, client, get, bucket) for _ in range(2)] == ["staged"] * 2
        cluster.client_faults()
        wait_until(lambda: path(cluster, client, get, bucket) == "mlx5_0", "the near port")


def test_a_near_compute_port_does_not_count_and_every_node_gets_its_turn(cluster, bucket):
    served = 'objstore_s3_rdma_requests_total{outcome="served"}'
    cluster.client_faults("blackhole any 0 -1 mlx5_0")
    with numa_nodes(gpus=[0], adapters=[0, 1]), Client(cluster.endpoints) as client:
        version = client.head(bucket, "key")
        before = [cluster.metric(served, node) for node in range(4)]
        for _ in range(4):
            client.get_into(bucket, "key", gpu_array(LONG), 0, version=version)
        assert client.stats().gpu_staged_bytes == client.stats().dc_bytes == 4 * LONG
        assert client.stats().retries == 0
    assert not variable("dmabuf_regions")
    wait_until(lambda: all(cluster.metric(served, n) > before[n] for n in range(4)), "each node")


def test_a_near_adapter_that_fails_its_test_is_not_replaced_by_a_far_one(cluster, bucket):
    set_fault("refused", adapters=[0])
    with (
        numa_nodes(gpus=[0], adapters=[0, 1]),
        connect(None) as client,
        pytest.warns(FallbackWarning, match="mlx5_0:1 cannot write"),
    ):
        assert path(cluster, client, get, bucket) == "staged"
    assert client.stats().fallbacks == {"gpu_adapter": 1, "gpu": 1}


def test_a_part_that_is_staged_after_an_unanswered_attempt_survives_that_attempt(cluster, bucket):
    """The late attempt gives the part another ETag, and the completion must refresh it."""
    late = []

    def delay_first_part(call):
        if "partNumber=1" in call.path and not late:
            late.append(call)
            enable("forbids_rdma")
            return None
        if call.method == "POST" and "uploadId" in call.path and len(late) == 1:
            late.append(call.path.rpartition("uploadId=")[2])
            part = {"PartNumber": 1, "Body": DATA[:LONG], "UploadId": late[1]}
            cluster.s3.upload_part(Bucket=bucket, Key="up", **part)
        return call.forward()

    ctypes.memmove(CONTENTS, DATA, len(DATA))
    with (
        proxy(cluster.endpoints[0], delay_first_part) as url,
        connect(url, devices=RAIL, part_size=LONG, threads=1) as client,
    ):
        with pytest.warns(FallbackWarning, match="copying data"):
            client.put_from(bucket, "up", gpu_array(len(DATA)))
        assert (len(late), client.get_bytes(bucket, "up")) == (2, DATA)


def stream(client, bucket):
    with client.open_upload(bucket, "up") as upload:
        upload.write(gpu_array(KIB16))
        upload.write(bytes(KIB16))


def mixed_upload(client, bucket):
    client.put_from(bucket, "up", [gpu_array(LONG + 1), b"header", gpu_array(KIB16)])


def ranges(client, bucket):
    rows = [(LONG + 40 * i, gpu_array(32, LONG + 32 * i)) for i in range(100)]
    client.get_ranges(bucket, "key", [(0, gpu_array(LONG)), *rows])


@pytest.mark.soak
@pytest.mark.parametrize(
    "options",
    [{}, {"checksum": True}, {"transport": "rc"}, {"transport": "http", "require_rdma": False}],
    ids=str,
)
def test_the_counters_agree_with_the_device(cluster, bucket, options):
    downloads = [(get, LONG), (get, KIB16), (get, LONG - 1), (batch, LONG), (batch, 1), (ranges,)]
    uploads = [(put, LONG), (put, KIB16), (put, 100), (stream,), (mixed_upload,)]
    options = {"devices": "mlx5_0", "require_rdma": True, "checksum": False} | options
    with Client(cluster.endpoints, **options) as client:
        get(client, bucket)  # the tests of the path are not counted
        put(client, bucket)
        for operation, moves in ("write", downloads), ("read", uploads):
            for move, *size in moves:
                cluster.forget_accesses()
                clear("copied_bytes")
                before = client.stats()
                move(client, bucket, *size)
                direct = client.stats().gpu_direct_bytes - before.gpu_direct_bytes
                staged = client.stats().gpu_staged_bytes - before.gpu_staged_bytes
                accessed = sum(a["Bytes"] for a in gpu_accesses(cluster) if a["Op"] == operation)
                assert (direct, staged) == (accessed, variable("copied_bytes").value), move
                assert direct + staged > 0
        before = client.stats()
        client.get_into(bucket, "key", bytearray(KIB16), 0)
        assert client.stats().gpu_staged_bytes == before.gpu_staged_bytes
        assert bool(before.gpu_direct_bytes) == (options.get("transport") != "http")


def test_the_setting_is_checked_and_travels_with_a_pickled_client(cluster, bucket, monkeypatch):
    monkeypatch.setenv("OBJSTORE_GPU", "staged")
    pickled = pickle.dumps(Client())
    monkeypatch.setenv("OBJSTORE_GPU", "on")
    with pytest.raises(ValueError, match=r"OBJSTORE_GPU is 'on'; set it to direct.*staged.*auto"):
        Client()
    with pickle.loads(pickled) as client:
        assert path(cluster, client, get, bucket) == "staged"
