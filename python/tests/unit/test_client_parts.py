"""The client's planners, parsers, threads and choice of routes."""

import json
import random
import socket
import threading
import time
from contextlib import suppress

import pytest

from objstore_rdma import BatchEntry, Client, ProtocolError, UnavailableError
from objstore_rdma._boto3.buffers import Body
from objstore_rdma._config import parse_endpoints
from objstore_rdma._net.http import parse_number, parse_xml, xml_field
from objstore_rdma._net.nodes import resolve
from objstore_rdma._net.routes import History, Router
from objstore_rdma._net.timed_socket import _Reader
from objstore_rdma._threads.job import Job
from objstore_rdma._transfer.batch import parse_manifest


@pytest.mark.parametrize(
    "value",
    [
        "http://n1:9000,https://[::1]",
        " HTTP://N1:9000/ , https://[::1]:443,",
        ["http://n1:9000", "https://[::1]/"],
    ],
)
def test_endpoints_are_read_as_people_type_them(value):
    assert [str(e) for e in parse_endpoints(value)] == ["http://n1:9000", "https://[::1]"]


@pytest.mark.parametrize(
    ("options", "fix"),
    [
        ({"endpoints": []}, "AWS_ENDPOINT_URL"),
        ({"endpoints": "n1:9000"}, "http:// or https://"),
        ({"endpoints": "http://n1:9000/bucket"}, "a host and a port"),
        ({"endpoints": "http://key:secret@n1"}, "^(?!.*secret).*credentials"),
        ({"transport": "tcp"}, "auto, dc, rc, http"),
        ({"transport": "HTTP", "require_rdma": True}, "contradicts"),
        ({"part_size": 8}, "at least 5242880"),
        ({"threads": 1.5}, "an integer"),
        ({"credentials": "key"}, "secret key"),
    ],
)
def test_bad_options_name_the_fix(options, fix):
    with pytest.raises((TypeError, ValueError), match=fix):
        Client(**{"endpoints": "http://n1:9000", **options})


def test_an_endpoint_that_never_listened_is_not_retried():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        client = Client(
            f"http://127.0.0.1:{unused.getsockname()[1]}", transport="http", credentials=("a", "b")
        )
        with pytest.raises(UnavailableError, match=r"check the endpoints.*refused$"):
            client.put_bytes("bucket", "key", b"")
    assert client.stats().retries == 0


def mutations(text):
    rng = random.Random(4)
    pieces = [*'{}[]<>":,-./@%&\x00²9', "", "null", "true", "1e3", "9" * 30]
    for _ in range(3000):
        start = rng.randrange(len(text))
        yield (
            text[:start]
            + "".join(rng.choices(pieces, k=rng.randint(1, 2)))
            + text[start + rng.randint(0, 3) :]
        )


def test_fuzzed_manifests_stay_inside_the_buffer():
    valid = json.dumps({"results": [{"status": 200, "size": 10, "at": 12, "length": 8}]})
    accepted = 0
    for text in mutations(valid):
        with suppress(ProtocolError):
            (result,) = parse_manifest(text.encode(), [BatchEntry("key", offset=2)], 20)
            assert 0 <= result.at <= result.at + result.length <= 20
            assert not result.ok or result.length == result.size - 2
            accepted += 1
    assert accepted > 0


def test_fuzzed_documents_and_endpoints_raise_only_their_own_errors():
    for text in mutations('<?xml version="1.0" encoding="UTF-8"?><A><Size>12</Size></A>'):
        with suppress(ProtocolError):
            assert parse_number("Size", xml_field(parse_xml(text.encode()), "Size")) >= 0
    for text in mutations("http://n1.example:9000,https://[::1]"):
        with suppress(ValueError):
            endpoints = parse_endpoints(text)
            assert parse_endpoints([str(e) for e in endpoints]) == endpoints


@pytest.mark.parametrize("error", [ValueError, KeyboardInterrupt])
def test_a_failed_job_stops_and_awaits_its_other_tasks(error):
    job, started, ended = Job(threads=3), threading.Barrier(3), []

    def task():
        ours, theirs = socket.socketpair()
        with ours, theirs, job.watching(ours):
            started.wait()
            if threading.current_thread() is threading.main_thread():
                raise error
            ended.append(ours.recv(1))

    with pytest.raises(error):
        job.run([task] * 10)
    assert ended == [b"", b""]


def test_a_failed_node_is_avoided_and_then_tried_by_one_request(monkeypatch):
    now = 100
    monkeypatch.setattr(time, "monotonic", lambda: now)
    endpoints = parse_endpoints("http://127.0.0.1:1 http://127.0.0.1:2")
    router = Router(endpoints, resolve(endpoints), [], None)

    def pick():
        router.release(route := router.pick(History(), rdma=False, insist=False))
        return route

    failed = pick()
    for _ in range(16):
        router.node_failed(failed, History(), began=80)
    for now, picks in (199, 0), (251, 1):  # noqa: B007 - the clock reads it
        assert [pick() for _ in range(10)].count(failed) == picks
    router.succeeded(failed)
    assert [pick() for _ in range(10)].count(failed) == 5


@pytest.mark.parametrize("kind", [Body, _Reader])
def test_a_finalizer_can_close_a_stream_whose_constructor_was_interrupted(kind):
    stream = kind.__new__(kind)
    stream.close()
    assert stream.closed
