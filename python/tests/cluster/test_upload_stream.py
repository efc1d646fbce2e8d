"""Client.open_upload."""

import array
import random
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import Client, PreconditionError, S3Error, Stats
from objstore_rdma._buffers.memory import Memory
from objstore_rdma._transfer import part_writer, spool
from proxy import RAIL, Answer, proxy

MIB = 1 << 20
PART = 5 * MIB
DATA = random.Random(5).randbytes(4 * PART + 100)


@pytest.fixture
def client(cluster, bucket, monkeypatch):
    """A client of a bucket in which "key" holds b"old"."""
    monkeypatch.setattr("objstore_rdma._transfer.multipart._ABORT_SECONDS", PATIENCE_SECONDS)
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=b"old")
    with Client(cluster.endpoints, part_size=PART, require_rdma=True) as client:
        yield client


def content(cluster, bucket):
    return cluster.s3.get_object(Bucket=bucket, Key="key")["Body"].read()


def has_uploads(cluster, bucket):
    return "Uploads" in cluster.s3.list_multipart_uploads(Bucket=bucket)


class Parts:
    """Stands in for the requests below a stream. It reads each part only when `gate` is open."""

    def __init__(self):
        self.gate = threading.Event()
        self.addresses, self.data = {}, {}

    def put_part(self, number, pieces, rdma):
        self.addresses[number] = pieces[0].address
        assert self.gate.wait(PATIENCE_SECONDS)
        self.data[number] = bytes(pieces[0].view)

    def complete(self, refresh):
        self.completed = [self.data.pop(number) for number in sorted(self.data)]
        return "etag", None

    look_up_part = None

    def abort(self):
        self.data.clear()


@pytest.fixture
def parts(monkeypatch):
    """Shrinks parts to 10 bytes, of which a stream may buffer three, and records them."""
    parts, real = Parts(), part_writer.part_limit
    monkeypatch.setattr(part_writer, "Multipart", lambda *_: parts)
    monkeypatch.setattr(part_writer, "part_limit", lambda _, sent: real(10, sent))
    monkeypatch.setattr(part_writer, "smallest_part", lambda _: 7)
    monkeypatch.setattr(part_writer, "_MAX_BUFFERED_BYTES", 30)
    monkeypatch.setattr(spool, "_SHORT_BYTES", 3)
    monkeypatch.setattr(spool, "_COLLECTED_BYTES", 5)
    yield parts
    parts.gate.set()


def test_the_caller_may_reuse_its_buffer_after_each_write(cluster, bucket, client):
    sizes = [1, 0, 100_000, 100_000, len(DATA), 9]
    with client.open_upload(bucket, "key") as stream:
        for size in sizes:
            buffer = bytearray(DATA[:size])
            assert stream.write(buffer) == size
            buffer[:] = bytes(size)
            buffer.clear()  # BufferError if a view of it still exists
        assert stream.write(memoryview(array.array("i", [-1]))) == 4
        assert content(cluster, bucket) == b"old"
    assert content(cluster, bucket) == b"".join(DATA[:size] for size in sizes) + b"\xff" * 4
    assert stream.commit() == client.head(bucket, "key")
    assert client.stats() == Stats(dc_bytes=sum(sizes) + 4)
    with pytest.raises(ValueError, match="is committed"):
        stream.write(b"more")


def test_any_sequence_of_writes_gives_valid_parts(bucket, client, parts, monkeypatch):
    monkeypatch.setattr(part_writer, "_PARTS_PER_DOUBLING", 8)
    parts.gate.set()
    rng = random.Random(6)
    for _ in range(40):
        sizes = [*rng.choices([0, 1, 2, 3, 4, 7, 9, 10, 11, 39, 40, 41, 170], k=12), 11]
        pieces = [rng.randbytes(size) for size in sizes]
        with client.open_upload(bucket, "key") as stream:
            for buffer in map(bytearray, pieces):
                stream.write(buffer)
                buffer[:] = bytes(len(buffer))
        assert b"".join(parts.completed) == b"".join(pieces), sizes
        assert min(map(len, parts.completed[:-1])) >= 7, sizes
        assert stream.commit().size == sum(sizes)


def test_parts_grow_until_their_numbers_run_out(bucket, client, parts, monkeypatch):
    monkeypatch.setattr(part_writer, "_PARTS_PER_DOUBLING", 2)
    monkeypatch.setattr(part_writer, "MAX_PARTS", 6)
    parts.gate.set()

    def upload(size):
        with client.open_upload(bucket, "key") as stream:
            for _ in range(size):
                stream.write(b"x")

    upload(140)
    assert list(map(len, parts.completed)) == [10, 10, 20, 20, 40, 40]
    with pytest.raises(ValueError, match="raise part_size"):
        upload(141)


def test_copied_parts_overlap_in_a_bounded_number_of_buffers(bucket, client, parts):
    with client.open_upload(bucket, "key") as stream, ThreadPoolExecutor() as pool:
        writes = pool.submit(lambda: [stream.write(bytes(10)) for _ in range(20)])
        wait_until(lambda: len(parts.addresses) >= 3, "three parts in flight")
        parts.gate.set()
        writes.result()
    assert len(set(parts.addresses.values())) == 3


def test_a_large_write_is_sent_in_place_with_all_parts_in_flight(bucket, client, parts):
    source = Memory.allocate(50)
    with client.open_upload(bucket, "key") as stream, ThreadPoolExecutor() as pool:
        write = pool.submit(stream.write, source.view)
        wait_until(lambda: len(parts.addresses) == 5, "five parts in flight")
        returned_early = wait([write], timeout=0.2).done
        parts.gate.set()
    assert not returned_early
    assert parts.addresses == {i + 1: source.address + 10 * i for i in range(5)}


@pytest.mark.parametrize("size", [10, PART + 1])
def test_an_unfinished_stream_leaves_the_old_object_and_no_parts(cluster, bucket, client, size):
    def begin(**options):
        stream = client.open_upload(bucket, "key", **options)
        stream.write(DATA[:size])
        assert has_uploads(cluster, bucket) == (size > PART)
        return stream

    with pytest.raises(KeyboardInterrupt), begin():
        raise KeyboardInterrupt
    with begin() as stream:
        stream.abort()
    with pytest.raises(ValueError, match="was aborted"):
        stream.commit()
    with pytest.raises(ValueError, match="has failed"), begin() as stream, suppress(TypeError):
        stream.write("text")
    with pytest.raises(PreconditionError):
        begin(overwrite=False).commit()
    assert not has_uploads(cluster, bucket)
    begin()
    wait_until(lambda: not has_uploads(cluster, bucket), "the abort of the dropped stream")
    assert content(cluster, bucket) == b"old"


def test_a_part_that_fails_in_the_background_fails_the_commit(cluster, bucket, client):
    def refuse_last(call):
        denied = Answer(403, {}, b"<Error><Code>AccessDenied</Code></Error>")
        return denied if "partNumber=2" in call.path else call.forward()

    with proxy(cluster.endpoints[0], refuse_last) as url:
        stream = Client(url, part_size=PART, transport="http").open_upload(bucket, "key")
        stream.write(DATA[: PART + 1])
        with pytest.raises(S3Error, match="AccessDenied"):
            stream.commit()
    assert stream.closed
    assert content(cluster, bucket) == b"old"
    assert not has_uploads(cluster, bucket)


def test_ctrl_c_ends_the_parts_in_flight(cluster, bucket, client, interrupt):
    def hang(call):
        return interrupt() if call.has_token else call.forward()

    with proxy(cluster.endpoints[0], hang) as url:
        stream = Client(url, part_size=PART, devices=RAIL, threads=1).open_upload(bucket, "key")
        with pytest.raises(KeyboardInterrupt):
            stream.write(DATA)
        with pytest.raises(ValueError, match="has failed"):
            stream.commit()
    assert content(cluster, bucket) == b"old"
    assert not has_uploads(cluster, bucket)


def test_a_part_that_arrives_after_its_retry_does_not_fail_the_stream(cluster, bucket):
    attempts = []

    def overtake(call):
        if "partNumber=2" not in call.path:
            return call.forward()
        attempts.append(call)
        if len(attempts) == 1:
            return None
        answer = call.forward()
        assert attempts[0].forward().headers["etag"] != answer.headers["etag"]
        return answer

    with (
        proxy(cluster.endpoints[0], overtake) as url,
        Client(url, part_size=PART, transport="http").open_upload(bucket, "key") as stream,
    ):
        stream.write(DATA[: PART + 9000])  # a tiny part's ETag would be its MD5
    assert content(cluster, bucket) == DATA[: PART + 9000]


FORK_AND_EXIT = """
import atexit, os, sys, threading
from objstore_rdma import Client

atexit.register(lambda: child and late.commit())
client = Client(part_size=5 << 20, require_rdma=True)
late, dropped, left = (client.open_upload(sys.argv[1], key) for key in ("late", "dropped", "key"))
for stream in dropped, left, late:
    stream.write(bytes((5 << 20) + 1))
if not (child := os.fork()):
    try:
        left.commit()
    except ValueError:
        late.abort()
        del dropped
        sys.exit(threading.active_count() - 1)
    sys.exit(1)
assert os.waitpid(child, 0)[1] == 0
dropped.commit()
"""


def test_neither_a_forked_child_nor_exit_commits_or_aborts(bucket, client):
    command = [sys.executable, "-c", FORK_AND_EXIT, bucket]
    subprocess.run(command, check=True, timeout=PATIENCE_SECONDS)
    sizes = {info.key: info.size for info in client.list_objects(bucket)}
    assert sizes == {"late": PART + 1, "dropped": PART + 1, "key": len(b"old")}
