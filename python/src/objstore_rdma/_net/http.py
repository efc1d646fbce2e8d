"""Signed HTTP requests over one connection.

This does not use botocore's client, which cannot choose a source address, copies every body, and
would repeat a request without revoking its token.
"""

from __future__ import annotations

import hashlib
import hmac
import http.client
import re
import select
import socket
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, ExitStack, nullcontext, suppress
from dataclasses import dataclass, field
from functools import lru_cache
from http import HTTPStatus
from typing import NamedTuple, cast
from urllib.parse import quote
from xml.etree import ElementTree as ET

from botocore.auth import SIGNED_HEADERS_BLACKLIST
from botocore.credentials import ReadOnlyCredentials

from .._buffers.memory import Memory
from .._config import Endpoint, check_bucket, check_key
from .._deadline import NEVER, Deadline
from .._encryption import CUSTOMER_KEY_HEADER
from .._threads.job import shut_down
from .._types import printable
from .._verbs import Connection
from ..errors import ProtocolError
from .features import Features
from .head import RawResponse, encode_head
from .timed_socket import TimedSocket
from .write_id import WriteID

MAX_DOCUMENT_BYTES = 16 << 20
Watch = Callable[[socket.socket], AbstractContextManager[object]]  # as Job.watching

_IDLE_SECONDS = 45  # a node ends an RC connection after 60
_KEEPALIVE_SECONDS = 5
_KEEPALIVE_PROBES = 2
_TICK_SECONDS = 0.001  # a timeout of 0 would make a socket non-blocking
_SLICE_BYTES = 8 << 20
_JOINED_BYTES = 8 << 10  # A body this short is sent together with the headers.
_CREDENTIAL_CODES = ("ExpiredToken", "InvalidToken", "InvalidAccessKeyId", "SignatureDoesNotMatch")
_UNSIGNED_HEADERS = {*SIGNED_HEADERS_BLACKLIST, "authorization"}
_EMPTY_SHA256 = hashlib.sha256().hexdigest()
_TRANSIENT_STATUSES = (408, 429, 500, 502, 503, 504)
_TRANSIENT_CODES = ("RequestTimeout", "Throttling", "IDPCommunicationError")
# S3 repeats keys in its documents, even with characters that XML 1.0 forbids.
_NOT_XML = re.compile(rb"&#x0*(1?[0-9a-f]|fff[ef]);|\xef\xbf[\xbe\xbf]", re.IGNORECASE)


class NoAnswerError(Exception):
    """The connection failed or timed out before the whole response had arrived."""


class ConnectError(NoAnswerError):
    """No usable connection could be made, so the request was not sent."""


class _Failures(NamedTuple):
    """A context manager that reports a failure of the connection as `kind`."""

    kind: type[NoAnswerError]

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, (OSError, http.client.HTTPException)):
            raise self.kind(printable(str(error) or type(error).__name__)) from error


_connecting, _exchanging = _Failures(ConnectError), _Failures(NoAnswerError)


@dataclass(frozen=True, repr=False)
class Request:
    """An S3 request. Header names are in lower case. Headers and body may hold secrets."""

    method: str
    path: str
    query: Mapping[str, str] = field(default_factory=dict)
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""  # a document, which the signature covers
    memory: Memory | None = None  # the object data: the source of a PUT, otherwise the destination
    commits: bool = False  # it changes what readers see
    timeout: int | None = None  # seconds, instead of the client's
    longest_entry: int | None = None  # bytes, if this is a batch
    write_id: WriteID | None = None

    def __str__(self) -> str:
        return f"{self.method} {self.path!r}"


def bucket_path(bucket: str) -> str:
    return f"/{check_bucket(bucket)}"


def object_path(bucket: str, key: str) -> str:
    return f"{bucket_path(bucket)}/{check_key(key)}"


class Signer(NamedTuple):
    """Signature Version 4. botocore's takes a fifth of a request's time, and logs customer keys."""

    keys: ReadOnlyCredentials
    region: str

    def sign(self, method: str, target: str, headers: dict[str, str], sha256: str) -> None:
        """Add to the headers, whose names are in lower case. The target is already escaped."""
        if not self.keys.access_key:  # a web identity signs in without a key
            return
        now = headers["x-amz-date"] = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        headers["x-amz-content-sha256"] = sha256
        if self.keys.token:
            headers["x-amz-security-token"] = self.keys.token
        path, _, query = target.partition("?")
        if "&" in query:
            query = "&".join(sorted(query.split("&"), key=lambda pair: pair.split("=")))
        names = sorted(headers.keys() - _UNSIGNED_HEADERS)
        lines = "".join([f"{name}:{' '.join(headers[name].split())}\n" for name in names])
        canonical = "\n".join((method, path, query, lines, ";".join(names), sha256))
        scope = f"{now[:8]}/{self.region}/s3/aws4_request"
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
        mac = _signing_key(self.keys.secret_key, scope).copy()
        mac.update(text.encode())
        fields = f"Credential={self.keys.access_key}/{scope}, SignedHeaders={';'.join(names)}"
        headers["authorization"] = f"AWS4-HMAC-SHA256 {fields}, Signature={mac.hexdigest()}"


@lru_cache(maxsize=16)
def _signing_key(secret: str | None, scope: str) -> hmac.HMAC:
    key = f"AWS4{secret}".encode()
    for message in scope.split("/"):
        key = hmac.digest(key, message.encode(), "sha256")
    return hmac.new(key, digestmod="sha256")


@dataclass(frozen=True)
class Refusal:
    """An error response. `reason` is set if the cause concerns RDMA."""

    status: int
    code: str
    message: str
    reason: str
    retry_after: int

    @property
    def blames_credentials(self) -> bool:
        """Whether newer credentials might help. The answer to a HEAD has no code."""
        if not self.code:
            return self.status in (HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN)
        return self.code in _CREDENTIAL_CODES

    @property
    def is_transient(self) -> bool:
        return self.status in _TRANSIENT_STATUSES or self.code in _TRANSIENT_CODES

    @property
    def is_overload(self) -> bool:
        return self.code == "SlowDown" or self.status == HTTPStatus.TOO_MANY_REQUESTS

    def __str__(self) -> str:
        return printable(f"{self.status} {self.code}: {self.message}")


class Response:
    """A response whose body has not been read yet."""

    def __init__(self, raw: RawResponse, secret: str | None = None) -> None:
        self._secret = secret  # of the request, which an error may quote
        self._raw = raw
        self.status = raw.status
        self.ok = HTTPStatus.OK <= raw.status < HTTPStatus.MULTIPLE_CHOICES
        self.headers = raw.fields
        self.rdma_bytes: int | None = None  # set if RDMA moved the object data
        self.repeated = False  # an earlier attempt may still take effect
        self.http_bytes = 0  # object data that read_into has taken

    def header_lines(self) -> list[tuple[str, str]]:
        """Return the headers as they arrived, with their case and repetitions."""
        return self._raw.lines

    def number(self, header: str) -> int:
        return parse_number(header, self.headers.get(header, ""))

    def read_into(self, memory: Memory) -> None:
        """Fill memory with object data."""
        if not memory.on_gpu:
            self._fill(memory.view)
            self.http_bytes += memory.size
            return
        for start in range(0, memory.size, _SLICE_BYTES):
            piece = memory.slice(start, min(_SLICE_BYTES, memory.size - start))
            with piece.staging() as host:
                self.read_into(host)
                piece.copy_from(host)

    def read_exactly(self, size: int) -> bytes:
        data = bytearray(size)
        self._fill(memoryview(data))
        return bytes(data)

    def _fill(self, view: memoryview) -> None:
        with _exchanging:
            while view:
                count = self._raw.readinto(view)
                if count == 0:
                    raise NoAnswerError("the response ended early")
                view = view[count:]

    def read_document(self) -> bytes:
        """Return the rest of the body."""
        with _exchanging:
            data = self._raw.read(MAX_DOCUMENT_BYTES + 1)
        if len(data) > MAX_DOCUMENT_BYTES:
            raise ProtocolError(f"the response is longer than {MAX_DOCUMENT_BYTES} bytes")
        if self._raw.length:
            raise NoAnswerError("the response ended early")
        return data

    def read_xml(self) -> ET.Element:
        return parse_xml(self.read_document())

    def read_refusal(self) -> Refusal:
        fields: dict[str, str] = {}
        message = self._raw.reason
        try:
            if body := self.read_document():
                # STS nests its error, and gives it a namespace.
                fields = {e.tag.rpartition("}")[2]: e.text or "" for e in parse_xml(body).iter()}
        except ProtocolError as error:
            message = str(error)
        message = fields.get("Message", message)
        retry_after = 0
        with suppress(ProtocolError):
            retry_after = self.number("retry-after")
        return Refusal(
            self.status,
            fields.get("Code", ""),
            message.replace(self._secret, "[redacted]") if self._secret else message,
            fields.get("Reason", ""),
            retry_after,
        )


def parse_number(name: str, text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) < len(str(1 << 64))):
        raise ProtocolError(
            f"the response's {name} is {text!r}; expected a number. Check any proxy"
        )
    return int(text)


def parse_xml(data: bytes) -> ET.Element:
    try:
        return ET.fromstring(_NOT_XML.sub(b"?", data))
    except (ET.ParseError, LookupError, ValueError) as error:
        raise ProtocolError(
            "the response is not S3's XML; check that the endpoint is the S3 port, and any proxy"
        ) from error


def xml_field(parent: ET.Element, name: str) -> str:
    text = parent.findtext("{*}" + name)
    if not text:
        raise ProtocolError(f"the response lacks the element {name}")
    return text


def dial(
    address: str,
    port: int,
    source: str | None,
    seconds: float,
    deadline: Deadline = NEVER,
    watch: Watch = nullcontext,
) -> socket.socket:
    with _connecting, ExitStack() as on_error:
        sock = on_error.enter_context(
            socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
        )
        sock.settimeout(deadline.socket_timeout(seconds))
        if source:
            sock.bind((source, 0))
        with watch(sock):
            sock.connect((address, port))
        sock.settimeout(min(seconds, deadline.remaining() + _TICK_SECONDS))  # for a TLS handshake
        on_error.pop_all()
        return sock


class Channel:
    """An HTTP connection, and the RC connection that was made over it. One thread owns it.

    An RC connection works only at its node and from its source address. Keeping the two together
    guarantees both, even behind a TCP load balancer.
    """

    def __init__(
        self, sock: socket.socket, endpoint: Endpoint, tls: ssl.SSLContext | None, timeout: int
    ) -> None:
        with _connecting:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            _set_tcp_option(sock, "TCP_KEEPIDLE", _KEEPALIVE_SECONDS)
            _set_tcp_option(sock, "TCP_KEEPINTVL", _KEEPALIVE_SECONDS)
            _set_tcp_option(sock, "TCP_KEEPCNT", _KEEPALIVE_PROBES)
            if tls is not None:
                sock = tls.wrap_socket(sock, server_hostname=endpoint.host)
        self._timeout = timeout
        self.socket = sock
        self.timed = TimedSocket(sock)
        self.endpoint = endpoint
        self.features: Features | None = None  # from the last response
        self.rail_address: str | None = None  # when the connection was made
        self.rc: Connection | None = None
        self.rc_access_key: str | None = None
        self._response: RawResponse | None = None
        self._silence_ms = 0
        self._last_used = time.monotonic()

    def send(
        self,
        signer: Signer,
        request: Request,
        headers: Mapping[str, str],
        data: memoryview | None = None,
    ) -> Response:
        """Send the request once, with more headers, and with object data as its body."""
        target = quote(request.path)
        if request.query:
            target += "?" + "&".join(f"{k}={quote(v, safe='')}" for k, v in request.query.items())
        sha256 = _EMPTY_SHA256 if data is None else "UNSIGNED-PAYLOAD"
        if request.body and data is None:
            sha256 = hashlib.sha256(request.body).hexdigest()
        headers = {"host": self.endpoint.authority, **request.headers, **headers}
        signer.sign(request.method, target, headers, sha256)
        headers["user-agent"] = "objstore-rdma"
        headers.setdefault("accept-encoding", "identity")
        body = memoryview(request.body) if data is None else data
        if request.method in ("PUT", "POST"):
            headers["content-length"] = str(len(body))
        # Keepalive does not run while a request is unacknowledged, so a user timeout covers that
        # case. It would also end an upload that a busy node has not begun to read.
        silence_ms = _KEEPALIVE_SECONDS * (_KEEPALIVE_PROBES + 1) * 1000 if data is None else 0
        head = encode_head(request.method, target, headers)
        self._response = None
        with _exchanging:
            self.timed.settimeout(request.timeout or self._timeout)
            if silence_ms != self._silence_ms:
                _set_tcp_option(self.socket, "TCP_USER_TIMEOUT", silence_ms)
                self._silence_ms = silence_ms
            if len(body) <= _JOINED_BYTES:
                self.timed.sendall(head + body)
            else:
                self.timed.sendall(head)
                with suppress(ConnectionError, ssl.SSLEOFError):  # a refusal may have come first
                    for start in range(0, len(body), _SLICE_BYTES):  # the timeout is for each slice
                        self.timed.sendall(body[start : start + _SLICE_BYTES])
            raw = RawResponse(cast("socket.socket", self.timed))
            try:
                raw.read_head(request.method)
            except BaseException:
                raw.close()
                raise
        self._response, self._last_used = raw, time.monotonic()
        response = Response(raw, request.headers.get(CUSTOMER_KEY_HEADER))
        self.features = Features.of(response.status, response.headers)
        return response

    def is_idle(self) -> bool:
        """Report whether the last response was read whole, and allows another request."""
        raw = self._response
        return raw is not None and raw.isclosed() and not raw.will_close

    def is_reusable(self) -> bool:
        """Report whether the channel is idle, and the node has not hung up since."""
        if not self.is_idle():
            return False
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return time.monotonic() - self._last_used < _IDLE_SECONDS and not poll.poll(0)

    def close_rc(self) -> None:
        rc, self.rc = self.rc, None
        if rc is not None:
            rc.close()

    def close(self) -> None:
        shut_down(self.socket)
        if self._response is not None:
            self._response.close()
            self._response = None
        self.socket.close()
        self.close_rc()


def _set_tcp_option(sock: socket.socket, name: str, value: int) -> None:
    if hasattr(socket, name):  # macOS lacks some
        sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
