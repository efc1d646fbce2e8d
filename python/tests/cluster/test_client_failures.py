"""Transfers while nodes, rails and connections fail."""

import gc
import random
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from types import SimpleNamespace

import pytest

from harness import PATIENCE_SECONDS, prove_ports, wait_until
from objstore_rdma import (
    Client,
    FallbackWarning,
    ProtocolError,
    RDMAUnavailableError,
    S3Error,
    Stats,
    UnavailableError,
)
from proxy import RAIL, Answer, as_other_store, proxy

MIB = 1 << 20
DATA = random.Random(2).randbytes(20 * MIB)
SMALL = DATA[:10_000]


def round_trip(client, bucket, data):
    client.put_from(bucket, "key", data)
    buffer = bytearray(len(data))
    client.get_into(bucket, "key", buffer)
    assert buffer == data


def test_transfers_survive_a_node_that_dies_while_it_serves_them(cluster, bucket, monkeypatch):
    # With direct placement, a read can finish although its gateway's adapter is paused.
    monkeypatch.setattr("objstore_rdma._net.attempt._MIN_PLACED_BYTES", len(DATA))

    def requests():
        return cluster.metric("objstore_s3_requests_in_flight", node=3)

    writer = Client(cluster.endpoints, require_rdma=True, part_size=5 * MIB, transport="rc")
    reader = Client(cluster.endpoints, require_rdma=True, part_size=5 * MIB)
    old, buffer = writer.put_from(bucket, "old", DATA), bytearray(len(DATA))
    for client in writer, reader:
        prove_ports(client)
    cluster.faults("pause any 0 -1", node=3)
    with writer, reader, ThreadPoolExecutor() as pool:
        calls = [
            pool.submit(round_trip, writer, bucket, DATA),
            pool.submit(reader.get_into, bucket, "old", buffer, version=old),
        ]
        wait_until(lambda: requests() >= 2 or any(call.done() for call in calls), "both transfers")
        cluster.kill(3)
        for call in calls:
            call.result()
    assert buffer == DATA
    assert writer.stats().retries > 0
    assert reader.stats().retries > 0


@pytest.mark.soak
def test_transfers_survive_a_node_that_hangs(cluster, bucket):
    cluster.pause(3)
    with Client(cluster.endpoints, require_rdma=True, part_size=5 * MIB, timeout=20) as client:
        round_trip(client, bucket, DATA)
    assert client.stats().retries > 0


@pytest.mark.parametrize(("transport", "fault"), [("dc", "blackhole"), ("rc", "down")])
def test_transfers_survive_the_loss_of_a_rail(cluster, bucket, transport, fault):
    with Client(cluster.endpoints, transport=transport, part_size=5 * MIB) as client:
        round_trip(prove_ports(client), bucket, SMALL)
        cluster.client_faults(f"{fault} any 0 -1 mlx5_0")
        round_trip(client, bucket, DATA[: 10 * MIB])
    assert client.stats().retries > 0
    assert client.stats().fallbacks == {}


def test_one_failed_transfer_is_repeated_by_rdma(cluster, bucket):
    with prove_ports(Client(transport="rc", devices=RAIL)) as client:
        cluster.faults("error read 12 1", node=0)
        client.put_from(bucket, "key", SMALL)
        cluster.faults("error write 12 1", node=0)
        client.get_into(bucket, "key", buffer := bytearray(len(SMALL)))
    assert buffer == SMALL
    assert client.stats() == Stats(rc_bytes=2 * len(SMALL), retries=2)


def test_a_fallback_is_counted_and_warned_of_once(cluster, bucket):
    cluster.faults("error any 12 -1", node=0)
    with Client() as client, warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        round_trip(client, bucket, SMALL)
    assert [warning.category for warning in caught].count(FallbackWarning) == 1
    assert client.stats().fallbacks == {"no_answer": 2}
    assert client.stats().http_bytes == 2 * len(SMALL)

    with Client(require_rdma=True) as client:
        with pytest.raises(RDMAUnavailableError, match="mlx5_") as error:
            client.put_from(bucket, "other", SMALL)
        assert error.value.reason == "no_answer"
        assert client.exists(bucket, ["other"]) == [False]
        cluster.faults()
        round_trip(client, bucket, SMALL)


def test_a_store_without_batches_still_serves_ranges(cluster, bucket):
    def no_batches(call):
        call.path = call.path.replace("objstore-batch", "unknown")
        return call.forward()

    ranges = [(0, bytearray(1)), (2, bytearray(1))]
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=b"old")
    with proxy(cluster.endpoints[0], no_batches) as url, Client(url, devices=RAIL) as client:
        client.get_ranges(bucket, "key", ranges)
        with pytest.raises(S3Error, match="batches need"):
            client.exists(bucket, ["key"])
    assert ranges == [(0, b"o"), (2, b"d")]
    assert client.stats().http_bytes == 2


@pytest.mark.parametrize("registered", [False, True])
@pytest.mark.parametrize(
    ("transport", "ending"),
    [("dc", "hang-up"), ("dc", "proxy error"), ("dc", "interrupt"), ("rc", "hang-up")],
)
def test_an_unanswered_request_cannot_write_later(
    cluster, bucket, transport, ending, registered, interrupt, monkeypatch
):
    monkeypatch.setattr("objstore_rdma._transfer.download._MAX_UNCHECKED_BYTES", 0)  # read in place
    held = []

    def hold_first(call):
        if held or not call.has_token:
            return call.forward()
        held.append(call)
        if ending == "interrupt":
            interrupt()
        return Answer(504, {}, b"<html>timeout</html>") if ending == "proxy error" else None

    buffer = bytearray(len(SMALL))
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=SMALL)
    # Each node gets at most two bad tokens, which is below its threshold for a penalty.
    node = cluster.endpoints[1 + ["hang-up", "proxy error", "interrupt"].index(ending)]
    with (
        proxy(node, hold_first) as url,
        Client(url, transport=transport, devices=RAIL, require_rdma=True) as client,
        client.register(buffer) if registered else nullcontext(),
    ):
        with pytest.raises(KeyboardInterrupt) if ending == "interrupt" else nullcontext():
            client.get_into(bucket, "key", buffer)
            assert buffer == SMALL
        buffer[:] = bytes(len(SMALL))
        assert held[0].forward().headers["x-amz-rdma-reply"] == "500"
        assert buffer == bytes(len(SMALL))


def test_a_buffer_that_changes_during_an_upload_is_refused(cluster, bucket, monkeypatch, write_ids):
    monkeypatch.setattr("objstore_rdma._transfer.multipart._ABORT_SECONDS", PATIENCE_SECONDS)
    buffer = bytearray(SMALL)

    def change(call):
        buffer[0] ^= call.has_token
        return call.forward()

    with proxy(cluster.endpoints[0], change) as url, Client(url, devices=RAIL) as client:
        with pytest.raises(S3Error, match="BadDigest"):
            client.put_from(bucket, "key", buffer)
        assert client.exists(bucket, ["key"]) == [False]
    assert "Uploads" not in cluster.s3.list_multipart_uploads(Bucket=bucket)


@pytest.mark.parametrize("checksum", [True, False])
def test_a_store_that_ignores_tokens_never_stores_an_empty_object(cluster, bucket, checksum):
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=b"old")
    with proxy(cluster.endpoints[0], as_other_store, probe=as_other_store) as url:
        with pytest.raises(RDMAUnavailableError, match="does not support RDMA"):
            Client(url, require_rdma=True, checksum=checksum).put_from(bucket, "key", SMALL)
        ranges = [(0, bytearray(1)), (2, bytearray(1))]
        with pytest.warns(FallbackWarning):
            Client(url).get_ranges(bucket, "key", ranges)
        assert ranges == [(0, b"o"), (2, b"d")]
        with pytest.warns(FallbackWarning):
            round_trip(Client(url, checksum=checksum), bucket, SMALL)


@pytest.mark.parametrize("failure", ["lost", "cut", "SlowDown"])
def test_every_request_may_fail_once(cluster, bucket, failure, write_ids):
    seen = set()

    def fail_first(call):
        if (call.method, call.path) in seen:
            return call.forward()
        seen.add((call.method, call.path))
        if failure == "SlowDown":
            return Answer(503, {"connection": "close"}, b"<Error><Code>SlowDown</Code></Error>")
        answer = call.forward()
        answer.body = answer.body[:-1]
        return answer if failure == "cut" and answer.body else None

    with proxy(cluster.endpoints[0], fail_first) as url, Client(url, transport="http") as client:
        client.put_from(bucket, "key", SMALL, overwrite=False)
        buffer = bytearray(len(SMALL))
        assert client.head(bucket, "key") == client.get_into(bucket, "key", buffer)
    assert buffer == SMALL
    assert client.stats().retries == len(seen) == (3 if write_ids else 5)


def test_one_hung_attempt_does_not_use_up_the_time_for_retries(cluster, bucket, monkeypatch):
    seconds, clock = [0, 60], [time.monotonic()]
    monkeypatch.setattr(
        "objstore_rdma._net.transport.time", SimpleNamespace(monotonic=lambda: clock[0])
    )

    def fail_then_hang(call):
        if not seconds:
            return call.forward()
        clock[0] += seconds.pop(0)
        return None

    with proxy(cluster.endpoints[0], fail_then_hang) as url:
        assert list(Client(url).list_objects(bucket)) == []


def test_a_refusal_after_a_lost_answer_is_not_reported_as_final(cluster, bucket):
    answers = [None, Answer(403, {}, b"<Error><Code>AccessDenied</Code></Error>")]
    with (
        proxy(cluster.endpoints[0], lambda _: answers.pop(0)) as url,
        pytest.raises(UnavailableError, match=r"AccessDenied.*may still take effect"),
    ):
        Client(url).create_bucket(bucket)


@pytest.mark.parametrize("write_ids", [False], indirect=True)
def test_unanswered_writes_that_arrive_late_do_no_harm(cluster, bucket, write_ids):
    held = {}

    def hold_first(call):
        if held.setdefault((call.method, call.path), call) is call:
            return None
        return call.forward()

    with proxy(cluster.endpoints[0], hold_first) as url, Client(url) as client:
        client.put_bytes(bucket, "key", b"old")
        cluster.s3.put_object(Bucket=bucket, Key="key", Body=b"new")
        for call in held.values():
            call.forward()
        assert client.get_bytes(bucket, "key") == b"new"
        with pytest.raises(UnavailableError, match="may still take effect"):
            client.delete(bucket, "key")


@pytest.mark.parametrize("write_ids", [False], indirect=True)
def test_a_part_that_arrives_after_its_retry_does_not_fail_the_upload(cluster, bucket, write_ids):
    parts, lost = [], []

    def overtake(call):
        if b"CompleteMultipartUpload" in call.body and not lost:
            return lost.append(call)
        if call.method != "PUT":
            return call.forward()
        parts.append(call)
        answer = call.forward() if len(parts) > 1 else None
        if len(parts) == 2:
            parts[0].forward()
        return answer

    with proxy(cluster.endpoints[0], overtake) as url, Client(url, transport="http") as client:
        round_trip(client, bucket, SMALL)
    assert len(parts) == 3


def test_an_interrupted_connection_is_not_reused(cluster, bucket, interrupt):
    def interrupt_heads(call):
        return interrupt() if call.method == "HEAD" else call.forward()

    with proxy(cluster.endpoints[0], interrupt_heads) as url, Client(url) as client:
        client.put_bytes(bucket, "key", SMALL)
        with pytest.raises(KeyboardInterrupt):
            client.head(bucket, "key")
        assert client.get_bytes(bucket, "key") == SMALL
    assert client.stats().retries == 0


def test_a_failed_call_lets_go_of_its_buffer(bucket, request):
    gc.disable()
    request.addfinalizer(gc.enable)
    buffer = bytearray(10 * MIB)
    with Client(part_size=5 * MIB, threads=1) as client:
        with suppress(ZeroDivisionError):
            client.put_from(bucket, "key", buffer, progress=lambda *_: 1 / 0)
        buffer.clear()  # BufferError if a view of it still exists
        assert client.exists(bucket, ["key"]) == [False]


@pytest.mark.parametrize(
    ("header", "value"),
    [
        ("x-amz-rdma-bytes-transferred", "9"),
        ("x-amz-rdma-bytes-transferred", ""),
        ("content-range", "bytes 1-10/10000"),
        ("etag", ""),
    ],
)
def test_an_answer_that_contradicts_the_request_is_an_error(cluster, bucket, header, value):
    def falsify(call):
        answer = call.forward()
        if call.has_token:
            answer.headers[header] = value
        return answer

    cluster.s3.put_object(Bucket=bucket, Key="key", Body=SMALL)
    with proxy(cluster.endpoints[0], falsify) as url, Client(url, devices=RAIL) as client:
        with pytest.raises(ProtocolError):
            client.get_into(bucket, "key", bytearray(10), 0)
        if header != "content-range":
            with pytest.raises(ProtocolError):
                client.put_from(bucket, "key", SMALL)
