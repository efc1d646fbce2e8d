"""Our heads of HTTP messages, against those of http.client."""

import http.client
import io
import random
from types import SimpleNamespace

import pytest

from objstore_rdma._net.head import RawResponse, encode_head

RESPONSES = [
    b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nA: 1\r\na:\xfc: 2\r\nEmpty:\r\n\r\nabNEXT",
    b"HTTP/1.1 206 Partial Content\nContent-Length: 0\nConnection: Close\n\nNEXT",
    b"HTTP/1.1 100 Continue\r\nA: 1\r\n\r\nHTTP/1.1 404\r\nContent-Length: 1\r\n\r\naNEXT",
    b"HTTP/1.1 200\r\nContent-Length: 9\r\nTransfer-Encoding: Chunked\r\n\r\n1\r\na\r\n0\r\n\r\nN",
    b"HTTP/1.1 204 No Content\r\n\r\nNEXT",
    b"HTTP/1.1 304 Not Modified\r\nContent-Length: 4\r\n\r\nNEXT",
    b"HTTP/1.1 502 Bad Gateway\r\n\r\nup to the end",
    b"HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\naNEXT",
    b"HTTP/1.0 200 OK\r\nContent-Length: 1\r\nConnection: Keep-Alive\r\n\r\naNEXT",
]


def sending(data):
    return SimpleNamespace(makefile=lambda _: io.BufferedReader(io.BytesIO(data)))


def read(data, method="GET"):
    response = RawResponse(sending(data))
    response.read_head(method)
    return response


@pytest.mark.parametrize("method", ["GET", "HEAD"])
@pytest.mark.parametrize("data", RESPONSES)
def test_a_response_is_read_as_by_the_standard_library(data, method):
    theirs, ours = http.client.HTTPResponse(sending(data), method=method), read(data, method)
    theirs.begin()
    assert ours.lines == theirs.getheaders()
    assert ours.fields == {name.lower(): value for name, value in theirs.getheaders()}
    found, expected = ((r.status, r.reason, r.will_close, r.read(99)) for r in (ours, theirs))
    assert found == expected


def test_a_folded_header_is_one_line():
    assert read(b"HTTP/1.1 200 OK\r\nA: 1 \r\n\t2\r\n\r\n").lines == [("A", "1 2")]


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"SSH-2.0\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nno colon\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nA: " + b"a" * (256 << 10) + b"\r\n\r\n",
        b"HTTP/1.1 100 Continue\r\n\r\n" * 11_000 + RESPONSES[0],
    ],
    ids=range(7),
)
def test_a_broken_or_endless_head_is_refused(data):
    with pytest.raises(http.client.HTTPException):
        read(data)


def test_fuzzed_heads_raise_only_http_errors():
    rng, accepted = random.Random(4), 0
    for _ in range(5000):
        data = bytearray(rng.choice(RESPONSES))
        for _ in range(rng.randint(1, 3)):
            at = rng.randrange(len(data))
            data[at : at + rng.randrange(3)] = rng.choices(b"\r\n \t:019\0\xb2", k=rng.randrange(3))
        try:
            response = read(bytes(data))
        except http.client.HTTPException:
            continue
        accepted += 1
        assert 200 <= response.status <= 999
        assert response.chunked or response.will_close or response.length >= 0
    assert 500 < accepted < 4500


@pytest.mark.parametrize("value", ["a\r\nb: c", "a\n", "\ra"])
def test_a_value_cannot_add_a_header(value):
    assert encode_head("GET", "/", {"x": "a: b"}) == b"GET / HTTP/1.1\r\nx: a: b\r\n\r\n"
    with pytest.raises(ValueError, match="line break"):
        encode_head("GET", "/", {"x": value})
