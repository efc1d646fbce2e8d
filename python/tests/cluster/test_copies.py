"""Transfers through the client's own buffers."""

import random
import threading

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import Client, NotFoundError
from objstore_rdma._threads import job as _job
from objstore_rdma._transfer import put, read_plan
from objstore_rdma._verbs import library, region
from proxy import RAIL, as_other_store, proxy

MIB = 1 << 20
PART = 5 * MIB
DATA = random.Random(9).randbytes(3 * PART)


def pieces(size):
    return [DATA[at : at + size] for at in range(0, len(DATA), size)]


class Recorder:
    def __init__(self, forward=lambda call: call.forward()):
        self.calls = []
        self._forward = forward

    def __call__(self, call):
        self.calls.append(call)
        return self._forward(call)

    def tokens(self):
        """Returns the address and key of each. Every registration has its own addresses."""
        tokens = [call.headers["x-amz-rdma-token"] for call in self.calls if call.has_token]
        return [tuple(token.split(":")[:3:2]) for token in tokens]


def test_parts_and_streams_share_one_registration_until_the_client_closes(cluster, bucket):
    seen, others = Recorder(), set(region._registered)
    with (
        proxy(cluster.endpoints[0], seen) as url,
        Client(url, devices=RAIL, part_size=PART, threads=1) as client,
    ):
        client.put_from(bucket, "parts", pieces(MIB))
        for _ in range(2):
            with client.open_upload(bucket, "stream") as stream:
                stream.write(DATA[:PART])
        assert client.get_bytes(bucket, "parts") == DATA
        assert client.get_bytes(bucket, "stream") == DATA[:PART]
    assert seen.tokens() == seen.tokens()[:1] * 5
    assert region._registered <= others


def test_a_stream_that_is_not_committed_gives_up_its_buffers(cluster, bucket):
    with Client(cluster.endpoints, part_size=PART) as client:
        stream = client.open_upload(bucket, "key")
        stream.write(DATA)
        pool = client._local.transports()[0].staging
        assert pool._bytes > 0
        stream.abort()
        assert pool._bytes == 0


def test_a_stream_sends_no_small_part_before_a_large_write(cluster, bucket):
    seen = Recorder()
    with (
        proxy(cluster.endpoints[0], seen) as url,
        Client(url, devices=RAIL, part_size=12 * MIB) as client,
        client.open_upload(bucket, "key") as stream,
    ):
        stream.write(b"header")
        stream.write(bytes(48 * MIB))
    (first,) = (call for call in seen.calls if "partNumber=1" in call.path)
    assert int(first.headers["x-amz-rdma-token"].split(":")[1], 16) == 6 * MIB


@pytest.mark.parametrize("call", ["put_from", "put_many"])
def test_threads_wait_for_room_to_copy(cluster, bucket, monkeypatch, call):
    monkeypatch.setattr(put, "STAGING_BYTES", put.block_bytes(PART))
    copying, jobs, first = _job.Job.copying, [], threading.Lock()

    def hold_first(request):
        if request.has_token and first.acquire(blocking=False):
            wait_until(lambda: jobs[0]._room._waiters or len(seen.tokens()) > 1)
        return request.forward()

    monkeypatch.setattr(_job.Job, "copying", lambda job, *n: jobs.append(job) or copying(job, *n))
    seen = Recorder(hold_first)
    with (
        proxy(cluster.endpoints[0], seen) as url,
        Client(url, devices=RAIL, part_size=PART, threads=100) as client,
    ):
        if call == "put_from":
            client.put_from(bucket, "key", pieces(MIB))
        else:
            assert all(r.ok for r in client.put_many(bucket, dict.fromkeys("abc", pieces(MIB)[:5])))
    assert seen.tokens() == seen.tokens()[:1] * 3


@pytest.mark.parametrize("store", ["objstore", "other"])
def test_a_small_read_is_one_request_and_a_wrong_size_leaves_the_buffer(cluster, bucket, store):
    seen = Recorder(as_other_store) if store == "other" else Recorder()
    transport = "http" if store == "other" else "dc"
    with Client(cluster.endpoints) as client:
        stored = client.put_from(bucket, "key", DATA[:MIB])
        client.put_bytes(bucket, "empty", b"")
    with (
        proxy(cluster.endpoints[0], seen) as url,
        Client(url, devices=RAIL, transport=transport) as client,
    ):
        buffer, progress = bytearray(MIB), []
        info = client.get_into(bucket, "key", buffer, progress=lambda *p: progress.append(p))
        assert (info, buffer, progress) == (stored, DATA[:MIB], [(MIB, MIB)])
        assert [call.method for call in seen.calls] == ["GET"]
        for key, size, offset, error in [
            ("key", MIB - 1, None, ValueError),
            ("key", MIB + 1, None, ValueError),
            ("key", 10, MIB - 9, ValueError),
            ("key", 10, MIB, ValueError),
            ("empty", 10, None, ValueError),
            ("absent", 10, None, NotFoundError),
        ]:
            buffer = bytearray(size)
            with pytest.raises(error):
                client.get_into(bucket, key, buffer, offset)
            assert buffer == bytes(size)


@pytest.mark.parametrize(("registered", "requests"), [(False, 1), (True, 7)])
def test_ranges_of_a_mib_share_a_request_unless_registered(cluster, bucket, registered, requests):
    seen, buffer = Recorder(), memoryview(bytearray(7 * MIB))
    ranges = [(2 * at, buffer[at : at + MIB]) for at in range(0, len(buffer), MIB)]
    with proxy(cluster.endpoints[0], seen) as url, Client(url, devices=RAIL) as client:
        version = client.put_bytes(bucket, "key", DATA)
        with client.register(buffer if registered else bytearray(1)):
            client.get_ranges(bucket, "key", ranges, version=version)
    assert buffer == b"".join(pieces(MIB)[:14:2])
    assert len(seen.tokens()) == requests


@pytest.mark.parametrize(("limit_mib", "windows"), [(None, 4), (64, 8)])
def test_the_windows_of_a_small_load_take_half_of_its_size(
    cluster, bucket, monkeypatch, limit_mib, windows
):
    monkeypatch.setattr(library, "memlock_limit", lambda: limit_mib and limit_mib * MIB)
    seen, buffer = Recorder(), memoryview(bytearray(64 * MIB))
    ranges = [(0, buffer[at : at + 4 * MIB]) for at in range(0, len(buffer), 4 * MIB)]
    with proxy(cluster.endpoints[0], seen) as url, Client(url, devices=RAIL) as client:
        version = client.put_bytes(bucket, "key", DATA[: 4 * MIB])
        client.get_ranges(bucket, "key", ranges, version=version)
        assert client._local.transports()[0].staging._bytes <= 32 * MIB
    assert buffer == DATA[: 4 * MIB] * 16
    assert len(seen.tokens()) == windows


def test_a_large_load_has_eight_windows_in_flight_and_no_more(cluster, bucket, monkeypatch):
    monkeypatch.setattr(library, "memlock_limit", lambda: None)
    monkeypatch.setattr(read_plan, "_SMALL_LOAD_WINDOW_BYTES", MIB)
    monkeypatch.setattr(read_plan, "LOAD_BYTES", 8 * MIB)
    eight, buffer = threading.Barrier(8, timeout=PATIENCE_SECONDS), memoryview(bytearray(16 * MIB))

    def in_eights(call):
        if call.has_token:
            eight.wait()
        return call.forward()

    ranges = [(0, buffer[at : at + MIB // 2]) for at in range(0, len(buffer), MIB // 2)]
    with proxy(cluster.endpoints[0], in_eights) as url, Client(url, devices=RAIL) as client:
        client.put_bytes(bucket, "key", DATA[:MIB])
        client.get_ranges(bucket, "key", ranges)
        assert client._local.transports()[0].staging._bytes == 8 * MIB
    assert buffer == DATA[: MIB // 2] * 32
