"""Deadlines with real nodes."""

import itertools
import random
import threading
from contextlib import contextmanager, suppress

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import BatchEntry, Client, DeadlineError, deadline
from objstore_rdma._net import lateness
from proxy import RAIL, proxy

MIB = 1 << 20
DATA = random.Random(3).randbytes(100_000)
SHORT = 0.1


@contextmanager
def hanging(node, hangs=lambda _: True):
    """Yields a URL, and the calls that have been neither forwarded nor answered."""
    held, ended = [], threading.Event()

    def handle(call):
        if not hangs(call):
            return call.forward()
        held.append(call)
        ended.wait()
        return None

    with proxy(node, handle) as url:
        try:
            yield url, held
        finally:
            ended.set()


def give_up_at(held, call):
    """Lengthens the deadline until it passes while a request is held. Returns the error."""
    for doublings in itertools.count():
        with pytest.raises(DeadlineError) as raised, deadline(SHORT * 2**doublings):
            call()
        if held:
            break
    return raised.value


@pytest.fixture(autouse=True)
def stored(cluster, bucket):
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=DATA)


def test_every_call_raises_at_a_hung_node_and_works_at_a_healthy_one(cluster, bucket):
    def stream():
        with client.open_upload(bucket, "new") as upload:
            upload.write(DATA)

    apart = [BatchEntry("key", length=9, at=at) for at in (0, 6 * MIB)]
    calls = [
        lambda: client.get_into(bucket, "key", bytearray(len(DATA))),
        lambda: client.get_batch(bucket, apart, bytearray(7 * MIB)),
        lambda: client.exists(bucket, ["key"]),
        lambda: list(client.list_objects(bucket)),
        lambda: client.put_from(bucket, "new", DATA),
        lambda: client.delete(bucket, "new"),
        stream,
    ]
    options = {"devices": RAIL, "part_size": 5 * MIB}
    with (
        hanging(cluster.endpoints[0]) as (url, _),
        Client(url, **options) as client,
        client._open(),
    ):
        for call in calls:
            with pytest.raises(DeadlineError), deadline(SHORT / 2):
                call()
        with deadline(SHORT):
            assert [r.status for r in client.put_many(bucket, {"a": DATA, "b": DATA})] == [503] * 2
    with Client(cluster.endpoints, **options) as client, deadline(PATIENCE_SECONDS):
        for call in calls:
            call()
        assert client.get_bytes(bucket, "new") == DATA


def test_a_token_is_revoked_at_the_deadline(cluster, bucket):
    buffer = bytearray(len(DATA))
    with (
        hanging(cluster.endpoints[3], lambda call: call.has_token) as (url, held),
        Client(url, devices=RAIL) as client,
        client.register(buffer),
    ):
        give_up_at(held, lambda: client.get_into(bucket, "key", buffer))
        with cluster.as_new_user("--bucket", bucket):  # this does count as a bad token
            assert held[-1].forward().headers["x-amz-rdma-reason"] == "remote_access"
    assert buffer == bytes(len(DATA))


def test_an_upload_in_parts_is_aborted_after_its_deadline(cluster, bucket):
    with (
        hanging(cluster.endpoints[0], lambda call: "partNumber" in call.path) as (url, held),
        Client(url, devices=RAIL, part_size=5 * MIB) as client,
    ):
        give_up_at(held, lambda: client.put_from(bucket, "key", bytearray(10 * MIB)))
        upload_id = held[0].path.rpartition("uploadId=")[2]
        wait_until(lambda: upload_id not in str(cluster.s3.list_multipart_uploads(Bucket=bucket)))
        assert client.get_bytes(bucket, "key") == DATA


def test_a_late_write_says_that_it_may_take_effect(cluster, bucket):
    with hanging(cluster.endpoints[0]) as (url, held), Client(url) as client, client._open():
        assert "may still take effect" in str(
            give_up_at(held, lambda: client.delete(bucket, "key"))
        )


def test_short_calls_avoid_a_hung_node_until_it_answers(cluster, bucket, monkeypatch):
    for limit in "_MIN_PAUSE_SECONDS", "_MAX_PAUSE_SECONDS":
        monkeypatch.setattr(lateness, limit, 3600)
    monkeypatch.setattr(lateness, "_SIMILAR", 1e9)  # so that the later calls need not be quick
    seen = []

    def hangs(call):
        if call.method == "HEAD":
            seen.append(call)
        return call.method == "GET"

    def two_in_a_row():
        with suppress(DeadlineError), deadline(5 * SHORT):
            return all(client.get_bytes(bucket, "key", 0, 1) for _ in range(2))
        return False

    def calls_at_proxy(seconds):
        seen.clear()
        for _ in range(4):
            with deadline(seconds):
                client.head(bucket, "key")
        return len(seen)

    with (
        hanging(cluster.endpoints[0], hangs) as (url, _),
        Client([url, cluster.endpoints[1]]) as client,
    ):
        wait_until(two_in_a_row)
        assert calls_at_proxy(PATIENCE_SECONDS) == 0
        assert calls_at_proxy(None) == 2
        assert calls_at_proxy(PATIENCE_SECONDS) == 2


@pytest.mark.parametrize("transport", ["dc", "rc"])
@pytest.mark.parametrize("calls", [60, pytest.param(1000, marks=pytest.mark.soak)])
def test_deadlines_that_are_too_short_do_no_harm(cluster, bucket, transport, calls):
    rng, buffer, seconds, late = random.Random(1), bytearray(len(DATA)), 0.0005, 0
    penalties = 'objstore_s3_rdma_requests_total{reason="penalty"}'
    before = cluster.metric(penalties)
    with (
        cluster.as_new_user("--bucket", bucket, "--access", "read-write"),
        Client(cluster.endpoints, transport=transport) as client,
    ):
        version = client.head(bucket, "key")
        for _ in range(calls):
            try:
                with deadline(seconds * rng.random()):
                    if rng.random() < 0.7:
                        client.get_into(bucket, "key", buffer, version=version)
                    else:
                        client.put_from(bucket, "new", DATA)
                seconds /= 2  # so most deadlines pass while a node is at work
            except DeadlineError:
                seconds, late = seconds * 1.2, late + 1
        assert late
        assert cluster.metric(penalties) == before
        for node in client._local.transports()[0]._router.nodes:
            assert not any(part.backoff.failures for part in (node, *node.routes.values()))
        client.get_into(bucket, "key", buffer)
    assert (buffer, client.stats().fallbacks) == (DATA, {})


@pytest.mark.soak
def test_short_calls_succeed_while_a_node_is_stopped(cluster, bucket):
    def twenty_in_a_row():
        with suppress(DeadlineError):
            for _ in range(20):
                with deadline(2):
                    client.get_batch(bucket, ["key"], buffer := bytearray(len(DATA)))[0].check()
                assert buffer == DATA
            return True
        return False

    with Client(cluster.endpoints, require_rdma=True) as client:
        cluster.pause(2)
        wait_until(twenty_in_a_row)
