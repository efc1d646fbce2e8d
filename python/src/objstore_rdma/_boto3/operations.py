"""Sends one of botocore's requests. After any exception, botocore can still send it."""

from __future__ import annotations

import io
import re
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from typing import TypeVar

from .._buffers.memory import Memory
from .._net.features import Features
from .._net.http import Request, Response, parse_xml
from .._net.transport import Transport
from .._threads import handover
from .._threads.job import Job
from ..errors import ProtocolError, UnavailableError
from . import buffers
from .buffers import Body
from .managed import Transfer
from .messages import Call, Result, to_result
from .settings import DeclinedError
from .upload_body import UploadBody

T = TypeVar("T")

MIN_RDMA_BYTES = 1 << 20  # below this, a response by RDMA may lack the object's checksum
_FAILOVER_SECONDS = 15  # of pauses, which outlast the election of a new leader


class _Attempts(Job):
    """Bounds the pauses between retries, because the program has told botocore how long to retry.

    With one endpoint there are none. With more, we go on, since botocore's may be the dead one.
    """

    def __init__(self, transport: Transport) -> None:
        super().__init__()
        self._seconds_left: float = _FAILOVER_SECONDS if len(transport.config.endpoints) > 1 else 0

    def pause(self, seconds: float = 0) -> None:
        self._seconds_left -= seconds
        if self._seconds_left < 0:
            raise UnavailableError("no node has served a request; boto3 retries it")
        super().pause(seconds)


def response_size(call: Call, transfer: Transfer | None) -> int | None:
    """Return the most bytes that a GetObject should bring, if that is known."""
    total = transfer.size if transfer else None
    wanted = str(call.request["headers"].get("Range", "bytes=0-"))
    match = re.fullmatch(r"bytes=([0-9]{1,19})-([0-9]{1,19})?", wanted)
    if match is None or (match[2] and int(match[2]) < int(match[1])):  # S3 ignores such a range
        return None
    ends = [int(match[2]) + 1] if match[2] else []
    ends += [] if total is None else [total]
    return max(0, min(ends) - int(match[1])) if ends else None


def send_document(call: Call, transport: Transport, request: Request) -> Result:
    """Send a request without object data."""

    def receive(response: Response) -> tuple[Response, bytes]:
        features = Features.of(response.status, response.headers)
        if not (features and features.is_objstore):
            raise ProtocolError("OBJSTORE_ENDPOINTS lists another store")
        return response, response.read_document()

    response, document = _carry(transport, request, receive, 0)
    if document and parse_xml(document).tag == "Error":  # a completion may fail after status 200
        raise DeclinedError("refused")
    return to_result(call, response, Body(document))


def put(call: Call, body: UploadBody, transport: Transport, request: Request) -> Result:
    """Send a PutObject or UploadPart."""
    if call.operation.name == "PutObject":
        request = replace(request, commits=True, write_id=transport.new_write_id())
    with ExitStack() as resources:
        try:
            if (data := body.take_in_place()) is not None:
                memory = Memory.of(data, writable=False)
            else:
                memory = _borrow(transport, body.size, resources)
                body.read_into(memory.view)
            headers = body.headers(request.headers, memory.view)
            whole = replace(request, headers=headers, memory=memory)
            response = _carry(transport, whole, lambda r: r, body.size)
            return to_result(call, response, Body(b""))
        except Exception:
            call.may_have_committed = bool(request.write_id and request.write_id.outcome_unknown)
            body.rewind()
            raise


def get_part(
    call: Call, size: int, transfer: Transfer, transport: Transport, request: Request
) -> Result:
    """Send a GetObject of a managed download, whose body s3transfer copies from a reused buffer."""
    with ExitStack() as resources:
        memory = _borrow(transport, size, resources)
        response, count = _get(transport, request, memory)
        body = Body(memory.view[:count], resources.pop_all())
    transfer.bodies.add(body)
    return to_result(call, response, body)


def get_range(call: Call, size: int, transport: Transport, request: Request) -> Result:
    """Send a program's own GetObject. Its `read()` returns the very bytes that the node wrote."""
    with ExitStack() as resources:
        resources.enter_context(handover.holding(buffers.FOR_RANGES.reserve(size)))
        stream = io.BytesIO(bytes(size))  # it copies no buffer that it alone owns
        response, count = _get(transport, request, Memory.of(stream.getbuffer(), writable=True))
        body = Body(stream.getvalue()[:count], resources.pop_all())
    return to_result(call, response, body)


def _borrow(transport: Transport, size: int, resources: ExitStack) -> Memory:
    resources.enter_context(handover.holding(buffers.FOR_TRANSFERS.reserve(size)))
    return resources.enter_context(
        handover.holding(transport.staging.lend(Memory.allocate(0), size))
    )


def _get(transport: Transport, request: Request, memory: Memory) -> tuple[Response, int]:
    """Return the response, and the length of its data."""

    def receive(response: Response) -> tuple[Response, int]:
        count = response.rdma_bytes
        if count is None:
            count = response.number("content-length")
            if count > memory.size:
                raise DeclinedError("refused")  # a larger object has replaced it
            response.read_into(memory.slice(0, count))
        return response, count

    return _carry(transport, replace(request, memory=memory), receive, memory.size)


@handover.entry
def _carry(
    transport: Transport, request: Request, receive: Callable[[Response], T], size: int
) -> T:
    """The program's files and callbacks stay on the caller's thread, as with botocore."""
    carry = transport.transfer if size >= MIN_RDMA_BYTES else transport.request
    return carry(_Attempts(transport), request, receive)
