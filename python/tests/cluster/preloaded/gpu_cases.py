"""GPU memory through Client, on the driver in libcuda.c. test_preloaded.py runs these."""

import contextlib
import ctypes
import errno
import os
from types import SimpleNamespace

import pytest

from harness import open_files
from objstore_rdma import Client, _cuda
from objstore_rdma._memory import Memory
from objstore_rdma.errors import Error, FallbackWarning, RevocationError

DRIVER = ctypes.CDLL("libcuda.so.1")
PART = 5 << 20
OFFSET = 4000  # not at a page boundary
SETTINGS = ("has_dmabuf", "has_peermem", "is_managed", "is_pooled", "copies_fail")
COUNTERS = ("dmabuf_regions", "peermem_regions", "copies", "flushes", "sync_memops")


def variable(name):
    return ctypes.c_long.in_dll(DRIVER, name)


ADDRESS = variable("gpu_address").value + OFFSET
CONTENTS = variable("gpu_contents").value + OFFSET


def gpu_array(size, **fields):
    interface = {"shape": (size,), "typestr": "|u1", "data": (ADDRESS, False), **fields}
    return SimpleNamespace(__cuda_array_interface__=interface)


def enable(*settings):
    for name in settings:
        variable(name).value = 1


def used():
    return {name for name in COUNTERS if variable(name)}


@pytest.fixture(autouse=True)
def _clean_driver():
    for name in SETTINGS + COUNTERS:
        variable(name).value = 0
    yield
    assert variable("pushed_contexts").value == variable("live_streams").value == 0
    assert not [name for name in open_files() if "memfd:dmabuf" in name]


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
    stats = round_trip(cluster, bucket, PART + 300_001, transport=transport, checksum=False)
    assert used() == {path, "flushes", "sync_memops"}
    assert not stats.fallbacks


@pytest.mark.parametrize(
    ("settings", "advice"), [([], "nvidia-peermem"), (["has_dmabuf", "is_managed"], "managed")]
)
def test_unreachable_memory_is_staged(cluster, bucket, settings, advice):
    enable(*settings)
    with pytest.warns(FallbackWarning, match=advice):
        stats = round_trip(cluster, bucket, PART + 1, checksum=False)
    assert used() - {"sync_memops"} == {"copies"}
    assert (stats.dc_bytes, set(stats.fallbacks)) == (2 * (PART + 1), {"gpu"})


def test_memory_that_registers_but_faults_is_staged(cluster, bucket):
    enable("has_dmabuf")
    cluster.faults("error write 11 1", node=0)  # a remote operation error
    one_node = SimpleNamespace(endpoints=cluster.endpoints[:1])
    with pytest.warns(FallbackWarning, match="devices"):
        stats = round_trip(one_node, bucket, 300_000, require_rdma=True)
    assert stats.fallbacks == {"gpu": 1}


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


@pytest.mark.parametrize("names_stream", [True, False])
def test_an_upload_waits_for_queued_work(cluster, bucket, names_stream):
    result = ctypes.create_string_buffer(os.urandom(16), 16)
    stream = (ctypes.c_long * 3).in_dll(DRIVER, "user_stream")
    stream[:] = ADDRESS, ctypes.addressof(result), 16
    array = gpu_array(16, stream=ctypes.addressof(stream) if names_stream else None)
    with Client(cluster.endpoints) as client:
        client.put_from(bucket, "key", array)
        assert client.get_bytes(bucket, "key") == result.raw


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
    with Client(cluster.endpoints) as client, pytest.raises(RevocationError):
        client.put_from(bucket, "key", gpu_array(16))
    assert next_block() != block


def test_staging_is_pageable_beyond_the_pinned_limit(monkeypatch):
    monkeypatch.setattr(_cuda, "MAX_PINNED_BYTES", 512 << 20)
    memory = Memory.of(gpu_array(8 << 20), writable=True)
    with contextlib.ExitStack() as stack:
        lent = [stack.enter_context(memory.staging()) for _ in range(80)]
        assert len({host.address for host in lent}) == 80
    assert 0 <= _cuda.MAX_PINNED_BYTES - _cuda._driver().pinned_bytes < memory.size


def test_a_pointer_that_cuda_does_not_know_is_refused():
    with pytest.raises(ValueError, match="no memory at 0x1000"):
        Memory.of(gpu_array(1, data=(0x1000, False)), writable=False)
