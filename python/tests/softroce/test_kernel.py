"""What only a real kernel shows: pinning, its limit, page protection and fork.

e2e/softroce/python_test.go runs this as root in a virtual machine with Soft-RoCE and one node.
"""

import mmap
import multiprocessing
import os
import re
import resource
from pathlib import Path

import pytest

from objstore_rdma import BatchEntry, Client, MemlockError

BUCKET = "kernel"
NOBODY = 65534
MIB = 1 << 20
BODY = os.urandom(2 * MIB + 3)


@pytest.fixture(scope="module")
def client():
    with Client(require_rdma=True) as client:
        client.create_bucket(BUCKET)
        client.put_from(BUCKET, "body", BODY)
        yield client


def read_by_rc(client, key, buffer):
    before = client.stats().rc_bytes
    client.get_into(BUCKET, key, buffer, offset=0, version=client.head(BUCKET, key))  # in place
    assert client.stats().rc_bytes - before == len(buffer)
    return buffer


def run_forked(function):
    child = multiprocessing.get_context("fork").Process(target=function)
    child.start()
    child.join()
    assert child.exitcode == 0


def pinned_kib():
    return int(re.search(r"VmPin:\s*(\d+)", Path("/proc/self/status").read_text())[1])


def test_memory_is_pinned_only_while_it_is_registered(client):
    buffer = bytearray(len(BODY))
    with client.register(buffer):
        assert read_by_rc(client, "body", buffer) == BODY
        assert pinned_kib() >= len(BODY) // 1024
    assert read_by_rc(client, "body", bytearray(len(BODY))) == BODY
    assert pinned_kib() == 0


def test_a_read_only_mapping_is_uploaded_in_place(client, tmp_path):
    path = tmp_path / "source"
    path.write_bytes(BODY)
    before = client.stats().rc_bytes
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as source:
        client.put_from(BUCKET, "mapped", source)
    assert client.stats().rc_bytes - before == len(BODY)
    assert client.get_bytes(BUCKET, "mapped") == BODY


def test_a_batch_writes_only_its_destinations(client):
    client.put_bytes(BUCKET, "inline", b"small")
    entries = [BatchEntry("body", 7, 300_000, at=4099), "absent", BatchEntry("inline", at=1)]
    buffer = bytearray(b"." * MIB)
    expected = buffer.copy()
    expected[1:6], expected[4099:304_099] = b"small", BODY[7:300_007]
    before = client.stats().rc_bytes
    results = client.get_batch(BUCKET, entries, buffer)
    assert [result.status for result in results] == [200, 404, 200]
    assert buffer == expected
    assert client.stats().rc_bytes - before == 300_005


def test_a_forked_child_and_its_parent_each_receive_into_their_own_pages(client):
    buffer = bytearray(MIB)
    client.put_bytes(BUCKET, "ones", b"\1" * MIB)

    def child():
        assert buffer == BODY[:MIB]
        assert read_by_rc(client, "ones", buffer) == b"\1" * MIB
        client.close()

    retries = client.stats().retries
    with client.register(buffer):
        read_by_rc(client, "body", buffer)
        run_forked(child)
        assert buffer == BODY[:MIB]
        buffer[:] = bytes(MIB)  # copy-on-write must not detach the pinned pages
        assert read_by_rc(client, "body", buffer) == BODY[:MIB]
    assert client.stats().retries == retries, "the child closed a connection of its parent"


@pytest.mark.parametrize("limit", [0, MIB])
def test_a_low_memlock_limit_names_the_fix(client, limit):
    def child():
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (limit, 4 * MIB))
        os.setuid(NOBODY)  # which drops CAP_IPC_LOCK
        advice = f"limit is {limit // 1024} KiB.*ulimit -l"
        with pytest.raises(MemlockError, match=advice):
            client.get_into(BUCKET, "body", bytearray(len(BODY)))
        with pytest.raises(MemlockError, match=advice):
            client.put_from(BUCKET, "refused", BODY)
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (4 * MIB, 4 * MIB))
        assert read_by_rc(client, "body", bytearray(len(BODY))) == BODY
        if limit:  # The windows shrink, although the ranges together exceed the limit.
            ranges = [(0, bytearray(MIB // 2)) for _ in range(10)]
            client.get_ranges(BUCKET, "body", ranges)
            assert all(buffer == BODY[: MIB // 2] for _, buffer in ranges)

    run_forked(child)
    assert not list(client.list_objects(BUCKET, "refused"))
