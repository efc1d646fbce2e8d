"""Credentials, failures, memory and concurrency of the requests that we send."""

import io
import os
import threading
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import replace
from datetime import datetime, timedelta, timezone
from unittest import mock

import boto3
import pytest
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from botocore.credentials import RefreshableCredentials
from botocore.exceptions import ClientError, ConnectionClosedError, HTTPClientError
from botocore.response import StreamingBody
from calls import MIB, get_range, round_trip

from harness import wait_until
from objstore_rdma._boto3 import buffers, managed, operations, stores
from proxy import RAIL, Answer, Site, as_other_store, proxy

ONCE = Config(retries={"max_attempts": 0})
SERIAL = TransferConfig(use_threads=False)
BUSY = Answer(503, {"server": "objstore"}, b"<Error><Code>SlowDown</Code></Error>")


@pytest.fixture
def one_rail(monkeypatch):
    monkeypatch.setenv("OBJSTORE_DEVICES", RAIL)


def test_sessions_with_equal_keys_share_a_client(cluster, connect, bucket, stored, moving):
    with moving(rdma=2 * len(stored)):
        get_range(connect(), bucket)
        get_range(boto3.Session().client("s3", endpoint_url=cluster.endpoints[0]), bucket)
    assert len(stores._clients.by_use) == 1


def test_renewed_credentials_apply_at_once(connect, bucket, stored, moving):
    keys = {"access_key": os.environ["AWS_ACCESS_KEY_ID"], "token": None}
    keys["secret_key"] = os.environ["AWS_SECRET_ACCESS_KEY"]
    keys["expiry_time"] = (datetime.now(timezone.utc) + timedelta(minutes=5)).isoformat()
    s3 = connect()
    s3._request_signer._credentials = RefreshableCredentials.create_from_metadata(
        keys, lambda: keys, "test"
    )
    with moving(rdma=len(stored)):
        get_range(s3, bucket)
    keys["secret_key"] = "wrong"
    with pytest.raises(ClientError, match="SignatureDoesNotMatch"):
        get_range(s3, bucket)


def test_a_refusal_does_not_keep_later_requests_from_rdma(connect, bucket, stored, moving):
    s3 = connect()
    with pytest.raises(s3.exceptions.NoSuchBucket):
        get_range(s3, "absent")
    with moving(rdma=len(stored)):
        get_range(s3, bucket)


def test_botocore_gets_a_failed_part_whole_and_the_next_ones_at_once(
    cluster, connect, bucket, data, moving, one_rail, monkeypatch
):
    monkeypatch.setattr("objstore_rdma._threads.backoff.jittered", lambda _: 3600)
    tokens, progress = [], []

    def refuse_tokens(call):
        tokens.extend([call] * call.has_token)
        return replace(BUSY) if call.has_token else call.forward()

    with proxy(cluster.endpoints[0], refuse_tokens) as url:
        s3 = connect(url, config=ONCE)
        with moving(failed=len(data)):
            s3.upload_fileobj(io.BytesIO(data), bucket, "key", None, progress.append, SERIAL)
        assert (len(tokens), sum(progress)) == (1, len(data))
        assert cluster.s3.get_object(Bucket=bucket, Key="key")["Body"].read() == data
        stores.store_at(url)._backoff.until = 0
        get_range(s3, bucket).close()
        assert len(tokens) == 2


def test_a_repeated_put_makes_one_version(cluster, connect, bucket, data, one_rail, monkeypatch):
    cluster.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    lost = []

    def lose_first_answer(call):
        answer = call.forward()
        lost.append(call)
        return answer if len(lost) > 1 else None

    node = cluster.endpoints[0]
    with proxy(node, lose_first_answer) as first, proxy(node, lose_first_answer) as second:
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{first},{second}")
        connect(first).upload_fileobj(io.BytesIO(data[:MIB]), bucket, "key")
    assert [call.has_token for call in lost] == [True, True]
    assert len(cluster.s3.list_object_versions(Bucket=bucket)["Versions"]) == 1


def test_a_completion_that_fails_after_status_200_is_repeated(
    cluster, connect, bucket, data, one_rail, monkeypatch
):
    def fail_our_completion(call):
        if call.method == "POST" and call.body and "Boto3" not in call.headers["user-agent"]:
            return replace(BUSY, status=200, headers={"server": "objstore"})
        return call.forward()

    node = cluster.endpoints[0]
    with proxy(node, fail_our_completion) as first, proxy(node, fail_our_completion) as second:
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{first},{second}")
        round_trip(connect(first), bucket, data)


def test_a_listed_node_that_is_another_store_is_not_believed(
    cluster, connect, bucket, stored, one_rail, monkeypatch
):
    lookups = []

    def disguise_our_lookup(call):
        if call.method != "HEAD":
            return call.forward()
        is_ours = "Boto3" not in call.headers["user-agent"]
        lookups.append("ours" if is_ours else "botocore")
        return as_other_store(call) if is_ours else call.forward()

    node = cluster.endpoints[0]
    with proxy(node, disguise_our_lookup) as first, proxy(node, disguise_our_lookup) as second:
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{first},{second}")
        connect(first).download_fileobj(bucket, "key", io.BytesIO())
    assert (lookups[0], lookups[-1]) == ("ours", "botocore")


@pytest.mark.parametrize("listed", [True, False])
def test_the_list_of_nodes_applies_only_to_an_endpoint_in_it(
    cluster, connect, bucket, data, one_rail, monkeypatch, listed
):
    calls = []

    def record(call):
        calls.append(call)
        return call.forward()

    with proxy(cluster.endpoints[1], record) as other:
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{other},{cluster.endpoints[0 if listed else 2]}")
        round_trip(connect(), bucket, data)
    assert bool(calls) == listed


def test_a_list_of_two_clusters_is_left_unused(cluster, connect, bucket, data, monkeypatch, caplog):
    monkeypatch.setattr("objstore_rdma._net.clusters.SURVEY_SECONDS", 60)
    with Site("dr") as site:
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{site.url},{cluster.endpoints[0]}")
        round_trip(connect(), bucket, data)
    assert site.requests == 0
    assert f"{site.url} is in 'dr'" in caplog.text


def test_an_object_that_grows_after_its_lookup_is_not_cut_short(cluster, connect, bucket, data):
    s3 = connect()
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=data[:MIB])

    def grow(**_):
        cluster.s3.put_object(Bucket=bucket, Key="key", Body=data[: 2 * MIB])

    s3.meta.events.register("after-call.s3.HeadObject", grow)
    target = io.BytesIO()
    s3.download_fileobj(bucket, "key", target)
    assert target.getvalue() == data[: 2 * MIB]


def test_a_callback_that_fails_once_cancels_the_upload(cluster, connect, bucket, data):
    errors = [LookupError("stop")]

    def stop(_):
        if errors:
            raise errors.pop()

    with pytest.raises(HTTPClientError, match="stop"):
        connect(config=ONCE).upload_fileobj(io.BytesIO(data[:MIB]), bucket, "key", Callback=stop)
    assert "Contents" not in cluster.s3.list_objects_v2(Bucket=bucket)


def test_progress_adds_up_if_botocore_retries_after_a_failed_callback(connect, bucket, data):
    errors, counts = [LookupError("stop")], []

    def progress(count):
        if errors:
            raise errors.pop()
        counts.append(count)

    s3 = connect(config=Config(retries={"mode": "standard", "max_attempts": 2}))
    s3.upload_fileobj(io.BytesIO(data[:MIB]), bucket, "key", Callback=progress)
    assert sum(counts) == MIB


def test_a_callback_may_keep_a_body_of_its_own(connect, bucket, stored, data):
    s3, bodies = connect(), []

    def fetch(_):
        bodies.append(bodies or get_range(s3, bucket))

    s3.upload_fileobj(io.BytesIO(data[:MIB]), bucket, "other", Callback=fetch)
    assert bodies[0].read() == stored


@pytest.mark.parametrize("end", ["read", "close", "drop"])
def test_unread_bodies_have_a_bound(connect, bucket, stored, moving, monkeypatch, end):
    monkeypatch.setattr(buffers.FOR_RANGES, "limit", len(stored))
    s3 = connect()
    with moving(rdma=len(stored), buffers=len(stored)):
        body = get_range(s3, bucket)
        assert get_range(s3, bucket).read() == stored
    if end == "drop":
        del body
    else:
        getattr(body, end)()
    with moving(rdma=len(stored)):
        assert get_range(s3, bucket).read() == stored


@pytest.mark.parametrize(("limit", "large"), [(8 * MIB, "rdma"), (8 * MIB - 1, "buffers")])
def test_parts_wait_for_room_if_they_can_fit(
    connect, bucket, data, moving, monkeypatch, limit, large
):
    monkeypatch.setattr(buffers.FOR_TRANSFERS, "limit", limit)
    monkeypatch.setattr(buffers.FOR_TRANSFERS, "_wait_seconds", 120)
    expected = {"rdma": 4 * MIB}
    expected[large] = expected.get(large, 0) + 16 * MIB
    with moving(**expected):
        round_trip(connect(), bucket, data)


def test_a_failed_download_keeps_no_buffer(connect, bucket, stored):
    with pytest.raises(ZeroDivisionError) as kept:
        connect().download_fileobj(bucket, "key", io.BytesIO(), Callback=lambda _: 1 / 0)
    assert kept.traceback
    assert not buffers.FOR_TRANSFERS._held


def test_a_part_keeps_its_buffer_until_it_is_written(connect, bucket, stored):
    held = []

    def look(_):
        held.append(len(buffers.FOR_TRANSFERS._held))

    connect().download_fileobj(bucket, "key", io.BytesIO(), Callback=look)
    assert held == [1] * 8


class Keeper(io.BytesIO):
    """A file that looks at what it is given only later."""

    def __init__(self):
        super().__init__()
        self.chunks = {}

    def write(self, chunk):
        self.chunks[self.tell()] = chunk


def test_only_pythons_own_files_get_a_part_in_one_write(connect, bucket, stored, tmp_path):
    s3, keeper, sizes, progress = connect(), Keeper(), [], []
    parts = TransferConfig(multipart_threshold=MIB, multipart_chunksize=MIB)

    class Raw(io.FileIO):
        def write(self, data):
            sizes.append(len(data))
            return super().write(data)

    with io.BufferedWriter(Raw(tmp_path / "file", "w")) as file:
        s3.download_fileobj(bucket, "key", file, Callback=progress.append, Config=parts)
    assert (tmp_path / "file").read_bytes() == stored
    assert (sizes, progress) == ([MIB] * 2, [MIB // 4] * 8)
    s3.download_fileobj(bucket, "key", keeper, Config=parts)
    assert {type(chunk) for chunk in keeper.chunks.values()} == {bytes}
    assert b"".join(chunk for _, chunk in sorted(keeper.chunks.items())) == stored


@pytest.mark.parametrize("by_name", [True, False])
def test_a_pipe_gets_its_parts_in_order(connect, bucket, stored, tmp_path, by_name):
    s3, pipe = connect(), tmp_path / "pipe"
    parts = TransferConfig(multipart_threshold=MIB, multipart_chunksize=MIB)
    os.mkfifo(pipe)
    with ThreadPoolExecutor(1) as pool:
        received = pool.submit(pipe.read_bytes)
        if by_name:
            s3.download_file(bucket, "key", str(pipe), Config=parts)
        else:
            with pipe.open("wb") as file:
                s3.download_fileobj(bucket, "key", file, Config=parts)
        assert received.result() == stored


@pytest.mark.parametrize("handling", ["wraps", "skips"])
def test_a_handler_may_use_a_part_before_s3transfer(connect, bucket, stored, handling):
    s3, target = connect(), io.BytesIO()

    class Upper(StreamingBody):
        def read(self, size):
            return super().read(size).upper()

    def handle(parsed, **_):
        if handling == "wraps":
            parsed["Body"] = Upper(parsed["Body"]._raw_stream, len(stored))
        else:
            parsed["Body"].read(5)

    s3.meta.events.register("after-call.s3.GetObject", handle)
    s3.download_fileobj(bucket, "key", target)
    assert target.getvalue() == (stored.upper() if handling == "wraps" else stored[5:])


@pytest.mark.parametrize(
    ("case", "requests"),
    [("default", 4), ("chosen", 16), ("handler", 8), ("no_adapter", 8), ("own_file", 8)],
)
def test_a_download_gets_larger_parts_only_unnoticed_and_by_rdma(
    cluster, connect, bucket, stored, monkeypatch, case, requests
):
    default = len(stored) // 8
    monkeypatch.setattr(managed, "_DEFAULT_PART_BYTES", default)
    monkeypatch.setattr(operations, "MIN_RDMA_BYTES", 1)
    part = default // 2 if case == "chosen" else default
    s3, config = connect(), TransferConfig(multipart_threshold=1, multipart_chunksize=part)
    if case == "handler":
        s3.meta.events.register("after-call.s3", lambda **_: None)
    if case == "no_adapter":
        monkeypatch.setenv("OBJSTORE_DEVICES", "mlx5_7")
    with mock.patch.object(s3, "get_object", wraps=s3.get_object) as get_object:
        target = Keeper() if case == "own_file" else io.BytesIO()
        s3.download_fileobj(bucket, "key", target, Config=config)
    # Threads make these calls, and Python 3.11 increments call_count without a lock.
    assert (len(get_object.call_args_list), config.multipart_chunksize) == (requests, part)
    assert case == "own_file" or target.getvalue() == stored


def test_threads_share_a_client(connect, bucket, data, moving):
    s3 = connect()

    def copy(number):
        piece = data[number : number + MIB]
        s3.upload_fileobj(io.BytesIO(piece), bucket, str(number))
        target = io.BytesIO()
        s3.download_fileobj(bucket, str(number), target)
        assert target.getvalue() == piece

    with moving(rdma=16 * MIB), ThreadPoolExecutor(8) as pool:
        list(pool.map(copy, range(8)))
    assert len(stores._clients.by_use) == 1


@pytest.mark.filterwarnings("ignore:.*use of fork")
def test_a_child_has_its_parents_body_and_a_budget_of_its_own(
    connect, bucket, stored, moving, monkeypatch
):
    monkeypatch.setattr(buffers.FOR_RANGES, "limit", len(stored))
    s3 = connect()
    body = get_range(s3, bucket)
    if (child := os.fork()) == 0:
        status = 1
        try:
            with moving(rdma=len(stored)):
                assert get_range(s3, bucket).read() == body.read() == stored
            status = 0
        finally:
            os._exit(status)
    assert os.waitpid(child, 0)[1] == 0
    assert body.read() == stored


@pytest.mark.parametrize("retries", [0, 1])
def test_a_put_without_an_answer_is_repeated_only_if_the_program_allows_it(
    cluster, connect, bucket, data, one_rail, retries
):
    calls = []

    def lose_our_answer(call):
        calls.append(call)
        answer = call.forward()
        return None if call.has_token else answer

    with proxy(cluster.endpoints[0], lose_our_answer) as url:
        s3 = connect(url, config=Config(retries={"max_attempts": retries}))
        with nullcontext() if retries else pytest.raises(ConnectionClosedError):
            s3.upload_fileobj(io.BytesIO(data[:MIB]), bucket, "key")
    assert len(calls) == 1 + retries


def test_a_download_within_a_callback_does_not_corrupt_the_outer_one(
    cluster, connect, bucket, stored, tmp_path
):
    s3, done, reused = connect(), [], threading.Event()
    cluster.s3.put_object(Bucket=bucket, Key="other", Body=bytes(len(stored)))

    class Slow(io.FileIO):
        def write(self, data):
            reused.wait()
            return super().write(data)

    def download_other():
        s3.download_fileobj(bucket, "other", io.BytesIO(), Config=SERIAL)

    def progress(count):
        if not done:
            download_other()
        done.append(count)

    def reuse_the_buffer():
        try:
            wait_until(lambda: sum(done) == len(stored) and not buffers.FOR_TRANSFERS._held)
            download_other()
        finally:
            reused.set()

    config = TransferConfig(multipart_threshold=1)
    with ThreadPoolExecutor(1) as pool, io.BufferedWriter(Slow(tmp_path / "file", "w")) as file:
        reusing = pool.submit(reuse_the_buffer)
        s3.download_fileobj(bucket, "key", file, Callback=progress, Config=config)
    reusing.result()
    assert zlib.crc32((tmp_path / "file").read_bytes()) == zlib.crc32(stored)


@pytest.mark.parametrize(("idle_seconds", "carrier"), [(3600, "clients"), (0, "rdma")])
def test_only_an_idle_client_gives_way(
    connect, bucket, stored, moving, monkeypatch, idle_seconds, carrier
):
    monkeypatch.setattr(stores, "_MAX_CLIENTS", 1)
    monkeypatch.setattr(stores, "_IDLE_SECONDS", idle_seconds)
    get_range(connect(), bucket)
    with moving(**{carrier: len(stored)}):
        get_range(connect(config=Config(read_timeout=30)), bucket)
    assert len(stores._clients.by_use) == 1
