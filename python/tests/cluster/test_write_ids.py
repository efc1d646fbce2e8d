"""Writes of one request, and their retries."""

import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from email.utils import formatdate

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import (
    Client,
    FallbackWarning,
    PreconditionError,
    RDMAUnavailableError,
    RevocationError,
    UnavailableError,
)
from objstore_rdma._verbs import Rail, Region
from proxy import RAIL, Answer, Call, as_other_store, proxy

ID, DEADLINE = "x-amz-objstore-write-id", "x-amz-objstore-write-deadline"
PART = 5 << 20
DATA = random.Random(7).randbytes(PART + 1)
SMALL = DATA[:10_000]
MULTIPART = ["POST", "PUT", "POST"]


@pytest.fixture
def history(cluster, bucket):
    """Enables versioning. The function returns the bodies of "key", the newest first."""
    cluster.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})

    def bodies():
        return [
            cluster.s3.get_object(Bucket=bucket, Key="key", VersionId=v["VersionId"])["Body"].read()
            for v in cluster.s3.list_object_versions(Bucket=bucket).get("Versions", [])
        ]

    return bodies


def in_turn(*steps, then=Call.forward):
    """Returns a handler. Each step handles one request, and `then` the rest."""
    left = iter(steps)

    def handle(call):
        return next(left, then)(call)

    return handle


@contextmanager
def scripted(
    cluster, *steps, then=Call.forward, probe=Call.forward, port_probe=Call.forward, **options
):
    """Yields a client and its requests, which the steps handle in turn."""
    calls, script = [], in_turn(*steps, then=then)

    def handle(call):
        calls.append(call)
        return script(call)

    with (
        proxy(cluster.endpoints[0], handle, probe=probe, port_probe=port_probe) as url,
        Client(url, devices=RAIL, part_size=PART, **options) as client,
    ):
        yield client, calls


def lose_request(call):
    return None


def lose_answer(call):
    call.forward()


def with_headers(**headers):
    def forward(call):
        answer = call.forward()
        answer.headers.update(headers)
        return answer

    return forward


def methods(calls):
    return [call.method for call in calls]


def test_up_to_part_size_an_upload_is_one_request(cluster, bucket):
    def stream(bucket, key, pieces):
        with client.open_upload(bucket, key) as upload:
            for piece in pieces:
                upload.write(piece)
        return upload.commit()

    probes = []
    with scripted(cluster, probe=lambda c: probes.append(c) or c.forward()) as (client, calls):
        for size in 0, 8192, 8193, PART:
            for put in client.put_from, stream:
                calls.clear()
                info = put(bucket, "key", [DATA[: size // 2], DATA[size // 2 : size]])
                assert [call.has_token for call in calls] == [size > 8192]
                assert client.get_bytes(bucket, "key", version=info) == DATA[:size]
    assert len(probes) == 1  # for HTTP; the port's probe identifies the rail's connection
    assert "authorization" not in probes[0].headers


@pytest.mark.parametrize("data", [b"inline", SMALL], ids=len)
def test_a_retry_returns_the_first_outcome(cluster, bucket, history, data):
    with scripted(cluster, lose_answer, Call.forward, Call.forward, lose_answer) as (client, calls):
        assert client.put_from(bucket, "key", data, overwrite=False) == client.head(bucket, "key")
        client.delete(bucket, "key")
    assert methods(calls) == ["PUT", "PUT", "HEAD", "DELETE", "DELETE"]
    assert history() == [data]
    assert len(cluster.s3.list_object_versions(Bucket=bucket)["DeleteMarkers"]) == 1


def test_a_delete_that_arrives_late_spares_the_next_object(cluster, bucket):
    with scripted(cluster, lose_request) as (client, calls):
        client.delete(bucket, "key")
        client.put_bytes(bucket, "key", b"later")
        assert calls[0].forward().status == 204
        assert client.get_bytes(bucket, "key") == b"later"


@pytest.mark.parametrize("ending", ["hang-up", pytest.param("timeout", marks=pytest.mark.soak)])
def test_a_node_that_hangs_with_a_put_cannot_undo_a_later_write(cluster, bucket, history, ending):
    """The proxy keeps its connection to the hung node open. Otherwise that would drop the PUT."""
    hung, late, resumed = [], [], threading.Event()

    def deliver(call):
        # A node that has just resumed may not know the leader yet.
        return wait_until(lambda: (answer := call.forward()).status != 503 and answer, "a leader")

    def hang_first(call):
        if not hung:
            hung.append(call.node)
            cluster.pause(cluster.endpoints.index(call.node))
            late.append(pool.submit(deliver, call))
            resumed.wait(PATIENCE_SECONDS if ending == "timeout" else 0)
        return avoid_hung(call)

    def avoid_hung(call):
        return None if call.node in hung else call.forward()

    with (
        ThreadPoolExecutor() as pool,
        proxy(cluster.endpoints[2], hang_first, probe=avoid_hung) as one,
        proxy(cluster.endpoints[3], hang_first, probe=avoid_hung) as other,
        Client([one, other], timeout=30) as client,
    ):
        try:
            first = client.put_from(bucket, "key", b"first")
            client.put_from(bucket, "key", b"later")
            assert not late[0].done()
        finally:
            cluster.restore()
            resumed.set()
    assert history() == [b"later", b"first"]
    assert late[0].result().headers["x-objstore-write-repeated"] == "true"
    assert late[0].result().headers["x-amz-version-id"] == first.version_id


@pytest.mark.parametrize("reason", ["memory", "no_device"], ids=["staging", "http"])
@pytest.mark.parametrize("refused", [False, True])
def test_a_fallback_continues_the_same_write(
    cluster, bucket, history, monkeypatch, reason, refused
):
    real = Rail.register

    def register(rail, memory, **options):
        if calls and memory.readonly:
            raise RDMAUnavailableError("injected", reason)
        return real(rail, memory, **options)

    def expired(_):
        return Answer(400, {"server": "objstore"}, b"<E><Code>WriteDeadlineExceeded</Code></E>")

    monkeypatch.setattr(Rail, "register", register)
    steps = lose_answer, expired if refused else Call.forward
    outcome = pytest.raises(UnavailableError, match="may still") if refused else nullcontext()
    with scripted(cluster, *steps) as (client, calls), pytest.warns(FallbackWarning), outcome:
        client.put_from(bucket, "key", SMALL)
    assert [call.has_token for call in calls] == [True, reason == "memory"]
    assert history() == [SMALL]


def test_the_deadline_comes_from_the_node_and_stays(cluster, bucket, monkeypatch):
    now = time.time()
    dates = iter([formatdate(now, usegmt=True), formatdate(now + 100, usegmt=True)])
    monkeypatch.setattr(time, "time", lambda: now - 800)

    def probe(call):
        return with_headers(date=next(dates))(call)

    with scripted(cluster, lose_request, probe=probe) as (client, calls):
        client.put_bytes(bucket, "key", b"data")
    assert methods(calls) == ["PUT", "PUT"]
    assert now < int(calls[0].headers[DEADLINE]) == int(calls[1].headers[DEADLINE])


@pytest.mark.parametrize("step", [-3600, 3600])
def test_a_refused_deadline_is_given_up_only_if_no_attempt_is_open(cluster, bucket, history, step):
    before_step = with_headers(date=formatdate(time.time() - step, usegmt=True))
    with scripted(cluster, probe=before_step) as (client, calls):
        client.put_bytes(bucket, "key", b"first")
        client.put_bytes(bucket, "key", b"second")
        assert methods(calls) == ["PUT", *MULTIPART, "PUT"]
    with scripted(cluster, probe=before_step) as (client, calls):
        client.delete(bucket, "key")
        assert [ID in call.headers for call in calls] == [True, False]
    with (
        scripted(cluster, lose_request, probe=before_step) as (client, calls),
        pytest.raises(UnavailableError, match=r"WriteDeadline.*may still take effect"),
    ):
        client.put_bytes(bucket, "key", b"third")
    assert history() == [b"second", b"first"]


@pytest.mark.parametrize("data", [b"inline", SMALL], ids=len)
def test_a_failed_condition_settles_an_unanswered_attempt(cluster, bucket, data):
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=b"old")
    with scripted(cluster, lose_request) as (client, calls):
        with pytest.raises(PreconditionError):
            client.put_bytes(bucket, "key", data, overwrite=False)
        client.delete(bucket, "key")
        assert calls[0].forward().status == 412


def test_an_unanswered_attempt_does_not_hide_a_failed_revocation(cluster, bucket, monkeypatch):
    real = Region.close

    def close(region):
        real(region)
        if len(calls) == 2:
            monkeypatch.undo()
            raise RevocationError("injected")

    with scripted(cluster, lose_request) as (client, calls):
        monkeypatch.setattr(Region, "close", close)
        with pytest.raises(RevocationError):
            client.put_from(bucket, "key", SMALL)


def test_a_success_without_the_id_does_not_settle_an_unanswered_attempt(cluster, bucket):
    with (
        scripted(cluster, lose_request, as_other_store) as (client, _),
        pytest.raises(UnavailableError, match="may still take effect"),
    ):
        client.put_bytes(bucket, "key", b"new")


@pytest.mark.parametrize(
    ("timeout", "headers", "expected"),
    [
        (300, {"server": "nginx"}, ["PUT"]),
        (3600, {}, MULTIPART),
        (60, {"date": "soon"}, MULTIPART),
        (60, {"connection": "close"}, MULTIPART),
    ],
)
def test_multipart_serves_where_an_id_cannot(cluster, bucket, history, timeout, headers, expected):
    probe = with_headers(**headers)
    with scripted(cluster, probe=probe, port_probe=probe, timeout=timeout) as (client, calls):
        client.put_from(bucket, "key", SMALL)
        client.delete(bucket, "key")
    assert methods(calls) == [*expected, "DELETE"]
    assert history() == [SMALL]


def test_an_upgrade_is_noticed(cluster, bucket):
    old = with_headers(**{"x-objstore-features": "none"})
    with scripted(cluster, old, old, old, probe=old) as (client, calls):
        for _ in range(3):
            client.put_bytes(bucket, "key", b"data")
    assert methods(calls) == [*MULTIPART, *MULTIPART, "PUT"]


def test_an_open_write_waits_for_a_node_with_write_ids(cluster, bucket, history):
    old = with_headers(connection="close", **{"x-objstore-features": "none"})
    with scripted(cluster, lose_answer, probe=in_turn(Call.forward, old)) as (client, _):
        client.put_from(bucket, "key", SMALL)
    assert history() == [SMALL]


@pytest.mark.parametrize(
    ("own", "headers"),
    [(["OPTIONS"], {"connection": "close"}), (["HEAD"], {}), (["HEAD", "OPTIONS"], {})],
)
def test_a_retry_passes_a_proxy_that_answers_probes_itself(cluster, bucket, history, own, headers):
    def probe(call):
        return Answer(501, dict(headers), b"") if call.method in own else call.forward()

    with scripted(cluster, Call.forward, lose_answer, probe=probe) as (client, calls):
        client.create_bucket(bucket)
        client.put_from(bucket, "key", b"data")
    assert methods(calls) == ["PUT", "PUT", *["HEAD"] * (len(own) - 1), "PUT"]
    assert history() == [b"data"]


def test_a_retry_is_not_sent_to_another_store(cluster, bucket, history):
    steps = Call.forward, lose_answer, as_other_store
    with scripted(cluster, *steps, probe=as_other_store) as (client, calls):
        client.create_bucket(bucket)
        client.put_from(bucket, "key", b"data")
    assert methods(calls) == ["PUT", "PUT", "HEAD", "HEAD", "PUT"]
    assert history() == [b"data"]


@pytest.mark.parametrize("verify_store", [False, True])
def test_a_store_that_takes_over_the_address_keeps_no_empty_object(
    cluster, bucket, history, verify_store
):
    with scripted(
        cluster,
        with_headers(connection="close"),
        then=as_other_store,
        probe=in_turn(Call.forward, then=as_other_store),
        checksum=False,
        verify_store=verify_store,
    ) as (client, calls):
        client.put_from(bucket, "key", SMALL)
        with pytest.warns(FallbackWarning, match="does not support RDMA"):
            client.put_from(bucket, "key", SMALL)
    assert history() == [SMALL, SMALL]
    assert any(call.has_token for call in calls[1:]) != verify_store


@pytest.mark.parametrize("transport", ["dc", "rc"])
def test_in_a_mixed_list_only_objstore_gets_tokens(cluster, bucket, transport):
    seen = []
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=SMALL)
    node = cluster.endpoints[0]
    with (
        proxy(node, lambda c: seen.append(c) or as_other_store(c), probe=as_other_store) as url,
        Client([node, url], transport=transport, verify_store=True) as client,
    ):
        for _ in range(3):
            client.get_into(bucket, "key", bytearray(SMALL))
            client.put_from(bucket, "key", SMALL)
    assert client.stats().http_bytes == 0
    assert not any(call.has_token or "rdma" in call.path or ID in call.headers for call in seen)


@pytest.mark.parametrize("failure", [None, Answer(502, {}, b"<html></html>")])
def test_a_failed_probe_decides_nothing(cluster, bucket, failure):
    with scripted(cluster, probe=in_turn(lambda _: failure)) as (client, calls):
        client.put_from(bucket, "key", SMALL)
    assert methods(calls) == ["PUT"]
