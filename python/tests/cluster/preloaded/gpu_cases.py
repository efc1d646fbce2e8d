"""GPU memory through Client, on the driver in libcuda.c. test_preloaded.py runs these."""

import contextlib
import ctypes
import errno
import os
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest
from gpu_driver import (
    ADDRESS,
    ALLOCATION_BYTES,
    CONTENTS,
    COUNTERS,
    DRIVER,
    GPU_BYTES,
    OFFSET,
    USER_STREAM,
    clean_driver,
    clear,
    enable,
    gpu_array,
    graph_capture,
    variable,
)

from harness import prove_ports
from objstore_rdma import Client
from objstore_rdma._buffers import cuda
from objstore_rdma._buffers.memory import Memory
from objstore_rdma._verbs import fork, region
from objstore_rdma.errors import Error, FallbackWarning, RevocationError
from proxy import RAIL, proxy

PART = 5 << 20
SMALL = 20_000


def used():
    return {name for name in COUNTERS if variable(name)}


@pytest.fixture(autouse=True)
def _clean_driver(monkeypatch):
    monkeypatch.setattr("objstore_rdma._rdma.gpu_paths.SHORT_BYTES", 0)  # see gpu_choice_cases.py
    monkeypatch.setattr("objstore_rdma._transfer.download._MAX_UNCHECKED_BYTES", 0)
    for gpu in cuda.gpus():
        gpu.registered_by.clear()
    with clean_driver():
        yield


def round_trip(cluster, bucket, size, **options):
    data = os.urandom(size)
    ctypes.memmove(CONTENTS, data, size)
    with Client(cluster.endpoints, part_size=PART, **options) as client:
        client.put_from(bucket, "key", gpu_array(size))
        ctypes.memset(CONTENTS - 1, 0, size + 2)
        client.get_into(bucket, "key", gpu_array(size))
        assert ctypes.string_at(CONTENTS - 1, size + 2) == b"\0" + data + b"\0"
        return client.stats()


@pytest.mark.parametrize(
    ("transport", "settings", "path"),
    [
        ("dc", ["has_dmabuf", "has_peermem"], "dmabuf_regions"),
        ("rc", ["has_dmabuf", "is_pooled"], "dmabuf_regions"),
        ("dc", ["has_peermem"], "peermem_regions"),
    ],
)
def test_the_adapter_reaches_the_gpu_without_a_copy(cluster, bucket, transport, settings, path):
    enable(*settings)
    options = {"transport": transport, "checksum": False, "devices": RAIL}
    stats = round_trip(cluster, bucket, PART + 300_001, **options)
    assert used() == {path, "flushes", "sync_memops", "copies"}
    assert variable("copies").value == 3  # those of the self-tests
    assert {a["Relaxed"] for a in cluster.accesses() if a["Of"] == os.getpid() and a["Bytes"]} == {
        True
    }
    assert not stats.fallbacks


@pytest.mark.parametrize(
    ("settings", "advice"),
    [
        ([], "nvidia-peermem"),
        (["has_dmabuf", "forbids_rdma"], "expandable_segments"),
        (["has_dmabuf", "bar_bytes"], "BAR1"),
        (["has_dmabuf", "is_managed"], "managed"),
    ],
)
def test_unreachable_memory_is_staged(cluster, bucket, settings, advice):
    enable(*settings)
    with pytest.warns(FallbackWarning, match=advice):
        stats = round_trip(cluster, bucket, PART + 2, checksum=False)
    assert used() - {"sync_memops"} == {"copies"}
    assert (stats.dc_bytes, set(stats.fallbacks)) == (2 * (PART + 2), {"gpu"})


def test_memory_that_registers_but_faults_is_staged(cluster, bucket):
    enable("has_dmabuf")
    data = os.urandom(300_000)
    with prove_ports(Client(require_rdma=True)) as client:
        client.put_bytes(bucket, "key", data)
        cluster.faults("error write 11 1", node=0)  # a remote operation error
        with pytest.warns(FallbackWarning, match="objstore_rdma check"):
            client.get_into(bucket, "key", gpu_array(len(data)))
    assert ctypes.string_at(CONTENTS, len(data)) == data
    assert client.stats().fallbacks == {"gpu": 1}


def test_http_stages_gpu_memory(cluster, bucket):
    assert round_trip(cluster, bucket, 300_000, transport="http").http_bytes == 600_000


@pytest.mark.parametrize("settings", [[], ["has_dmabuf"]])
def test_a_batch_leaves_the_gaps_alone(cluster, bucket, settings):
    enable(*settings)
    ctypes.memset(CONTENTS, ord("."), 70)
    with Client(cluster.endpoints) as client:
        client.put_bytes(bucket, "key", b"abc")
        client.get_batch(bucket, ["key", "absent", "key"], gpu_array(70))
    assert ctypes.string_at(CONTENTS, 70) == b"abc".ljust(64, b".") + b"abc..."


@pytest.mark.parametrize(
    ("used", "named"), [(USER_STREAM, USER_STREAM), (USER_STREAM, None), (0, 1), (0, None)]
)
def test_an_upload_waits_for_queued_work(cluster, bucket, used, named):
    result = ctypes.create_string_buffer(os.urandom(16), 16)
    DRIVER.launch(ADDRESS, ctypes.addressof(result), 16, used)
    array = gpu_array(16, stream=named)
    with Client(cluster.endpoints) as client:
        client.put_from(bucket, "key", array)
        assert client.get_bytes(bucket, "key") == result.raw


@pytest.mark.parametrize("path", ["direct", "staged"])
def test_transfers_leave_a_graph_capture_valid(cluster, bucket, monkeypatch, path):
    enable("has_dmabuf")
    monkeypatch.setenv("OBJSTORE_GPU", path)
    monkeypatch.setattr(cuda._driver(), "idle_blocks", [])
    at, data = 3 * GPU_BYTES, os.urandom(SMALL)  # this GPU has no stream or scratch memory yet

    def transfer(**fields):
        ctypes.memmove(CONTENTS + at, data, SMALL)
        client.put_from(bucket, "key", gpu_array(SMALL, at, **fields))
        ctypes.memset(CONTENTS + at, 0, SMALL)
        client.get_into(bucket, "key", gpu_array(SMALL, at, **fields))
        assert ctypes.string_at(CONTENTS + at, SMALL) == data

    with Client(devices=RAIL, checksum=False) as client, graph_capture():
        with ThreadPoolExecutor() as other:
            other.submit(transfer, stream=1).result()
        transfer(version=3, stream=None)
        assert bool(client.stats().gpu_direct_bytes) == (path == "direct")


def test_a_jax_array_is_awaited_without_harm_to_a_capture():
    array = gpu_array(16, version=2)
    array.block_until_ready = Mock()
    with graph_capture():
        Memory.of(array, writable=False).synchronize()
    array.block_until_ready.assert_called_once()


@pytest.mark.parametrize(("stream", "settings"), [(USER_STREAM, []), (1, ["capture_blocks"])])
def test_a_transfer_refuses_to_wait_for_a_captured_stream(cluster, bucket, stream, settings):
    enable(*settings)
    with Client() as client, graph_capture(), pytest.raises(Error, match="captured into a graph"):
        client.put_from(bucket, "key", gpu_array(16, stream=stream))


def test_a_failed_copy_stores_nothing(cluster, bucket):
    enable("copies_fail")
    with Client(cluster.endpoints) as client:
        with pytest.raises(Error, match="cuMemcpyAsync failed with CUDA_ERROR_UNKNOWN"):
            client.put_from(bucket, "key", gpu_array(16))
        assert not list(client.list_objects(bucket))


def test_a_staging_block_is_reused_unless_its_key_may_still_work(cluster, bucket):
    def next_block():
        with Memory.of(gpu_array(16), writable=True).staging() as host:
            return host.address

    block = next_block()
    assert next_block() == block
    cluster.client_faults(f"nounpin any {errno.EIO} 1")
    with (
        proxy(cluster.endpoints[0], lambda call: None if call.has_token else call.forward()) as url,
        Client(url, devices=RAIL) as client,
    ):
        client.put_bytes(bucket, "key", bytes(16))
        with pytest.raises(RevocationError):
            client.get_into(bucket, "key", gpu_array(16))
    assert next_block() != block


def test_a_staging_block_keeps_its_key_until_a_request_goes_unanswered(cluster, bucket):
    keys, valid, others = [], [], set(region._registered)

    def lose_third(call):
        if not call.has_token:
            return call.forward()
        keys.append(int(call.headers["x-amz-rdma-token"].split(":")[2], 16))
        valid.append({r._key for r in region._registered - others})
        return None if len(keys) == 3 else call.forward()

    with proxy(cluster.endpoints[0], lose_third) as url, Client(url, devices=RAIL) as client:
        client.put_from(bucket, "key", gpu_array(SMALL))
        for _ in range(3):
            client.get_into(bucket, "key", gpu_array(SMALL))
    assert keys[0] == keys[1] == keys[2] != keys[3] == keys[4]
    assert valid == [{key} for key in keys]
    assert region._registered == others


def test_no_staging_key_is_kept_where_a_fork_would_corrupt_it(cluster, bucket, monkeypatch):
    monkeypatch.setattr(fork, "endangers_regions", lambda: True)
    others = set(region._registered)
    with Client(cluster.endpoints, require_rdma=True) as client:
        client.put_from(bucket, "key", gpu_array(SMALL))
        assert region._registered == others


def test_staging_keys_give_way_to_another_client(cluster, bucket, monkeypatch):
    monkeypatch.setattr("objstore_rdma._verbs.library.memlock_limit", lambda: 1 << 20)
    others = set(region._registered)
    with Client() as first, Client(require_rdma=True) as second:
        first.put_from(bucket, "key", gpu_array(SMALL))
        second.head(bucket, "key")
        assert region._registered > others
        cluster.client_faults(f"nopin any {errno.ENOMEM} 1")
        second.get_into(bucket, "key", bytearray(SMALL))
        assert region._registered == others


def test_a_full_bar_stages_only_what_does_not_fit(cluster, bucket):
    enable("has_peermem")  # whose error does not tell a full BAR from a missing module
    with Client(devices=RAIL, checksum=False) as client:
        client.put_from(bucket, "key", gpu_array(100_000))  # the path's test needs room too
        variable("bar_bytes").value = 100_000
        with pytest.warns(FallbackWarning, match="BAR1"):
            client.put_from(bucket, "key", gpu_array(100_001))
        client.put_from(bucket, "key", gpu_array(100_000))
        assert client.stats().fallbacks == {"gpu": 1}


def test_a_registered_buffer_fills_the_bar_of_its_gpu_until_it_is_released(cluster, bucket):
    enable("has_dmabuf")
    with Client(devices=RAIL, checksum=False) as client:
        client.put_from(bucket, "key", gpu_array(100_000))
        variable("bar_bytes").value = 300_000
        with client.register(gpu_array(200_000, 1 << 20)):
            client.put_from(bucket, "key", gpu_array(100_000))
            client.put_from(bucket, "key", gpu_array(100_001, GPU_BYTES))
            with pytest.warns(FallbackWarning, match="BAR1"):
                client.put_from(bucket, "key", gpu_array(100_001))
        client.put_from(bucket, "key", gpu_array(300_000))
        assert client.stats().gpu_staged_bytes == 100_001


@pytest.mark.parametrize(
    ("places", "copies", "gpus"),
    [
        (range(0, 16 * 1024, 16), 1, 1),
        (range(0, 17 * 100, 17), 100, 1),
        ([16, 0], 2, 1),
        ([ALLOCATION_BYTES - OFFSET + 16 * i for i in range(-4, 4)], 2, 1),
        ([0, 16, GPU_BYTES, GPU_BYTES + 16, 32], 3, 2),
    ],
    ids=["adjacent", "gaps", "reversed", "two allocations", "two GPUs"],
)
def test_short_rows_share_copies_and_waits(cluster, bucket, places, copies, gpus):
    rows = [gpu_array(16, at) for at in places]
    data = [os.urandom(16) for _ in rows]

    def cost(call, *arguments):
        counters = ("copies", "synchronizations", "created_streams")
        clear(*counters)
        call(bucket, "key", *arguments)
        return tuple(variable(name).value for name in counters)

    with Client(cluster.endpoints) as client:
        client.put_bytes(bucket, "key", b"gap!".join(data))
        ranges = [(20 * i, row) for i, row in enumerate(rows)]
        assert cost(client.get_ranges, ranges)[:2] == (copies, 2 * gpus)
        assert [ctypes.string_at(CONTENTS + at, 16) for at in places] == data
        assert cost(client.put_from, rows) == (copies, 2 * gpus, 0)
        assert client.get_bytes(bucket, "key") == b"".join(data)


@pytest.mark.parametrize("transport", ["dc", "http"])
def test_a_staged_batch_is_copied_at_once(cluster, bucket, transport):
    data = os.urandom(64)
    with Client(cluster.endpoints, transport=transport) as client:
        client.put_bytes(bucket, "key", data)
        client.get_batch(bucket, ["key", "absent"] * 50, gpu_array(50 * 64))
    assert ctypes.string_at(CONTENTS, 50 * 64) == data * 50
    assert variable("copies").value == 1


def test_staging_is_pageable_beyond_the_pinned_limit(monkeypatch):
    monkeypatch.setattr(cuda, "MAX_PINNED_BYTES", 512 << 20)
    memory = Memory.of(gpu_array(8 << 20), writable=True)
    with contextlib.ExitStack() as stack:
        lent = [stack.enter_context(memory.staging()) for _ in range(80)]
        assert len({host.address for host in lent}) == 80
    assert 0 <= cuda.MAX_PINNED_BYTES - cuda._driver().pinned_bytes < memory.size


@pytest.mark.parametrize(("checksum", "size"), [(True, 32 << 20), (False, 64 << 20)])
def test_parts_that_are_staged_for_their_checksum_are_shorter(cluster, monkeypatch, checksum, size):
    upload = Mock(complete=Mock(return_value=("etag", None)))
    monkeypatch.setattr("objstore_rdma._transfer.upload.Multipart", lambda *_: upload)
    with Client(cluster.endpoints, checksum=checksum) as client:
        client.put_from("bucket", "key", gpu_array(128 << 20))
    assert {piece.size for call in upload.put_part.mock_calls for piece in call.args[1]} == {size}


def test_a_pointer_that_cuda_does_not_know_is_refused():
    with pytest.raises(ValueError, match="no memory at 0x1000"):
        Memory.of(gpu_array(1, data=(0x1000, False)), writable=False)
