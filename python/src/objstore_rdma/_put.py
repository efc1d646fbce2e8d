"""Sends the data of one PutObject or UploadPart."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from ._checksum import ALGORITHM, checksum
from ._http import Request, Response
from ._job import Job
from ._memory import Memory
from ._transport import NeedsStagingError, Transport
from .errors import ProtocolError


@dataclass(frozen=True)
class Stored:
    """An object or a part that a node has acknowledged."""

    etag: str  # in quotes
    version_id: str | None
    crc: str | None
    repeated: bool  # an earlier attempt may still arrive


def put(
    transport: Transport,
    job: Job,
    request: Request,
    pieces: Sequence[Memory],
    *,
    rdma: bool,
    with_crc: bool,
) -> Stored:
    """Send the concatenated pieces. A token names one range, so several pieces are copied."""

    def send(memory: Memory) -> Stored:
        headers, crc = {**request.headers, "x-amz-objstore-etag": "fast"}, None
        if with_crc:
            crc = headers[f"x-amz-checksum-{ALGORITHM.lower()}"] = checksum(memory.view)

        def receive(response: Response) -> Stored:
            if not (etag := response.headers.get("etag")):
                raise ProtocolError(f"{request}: the response has no ETag")
            return Stored(etag, response.headers.get("x-amz-version-id"), crc, response.repeated)

        carry = transport.transfer if rdma else transport.request
        return carry(job, replace(request, headers=headers, memory=memory), receive)

    memory = pieces[0] if len(pieces) == 1 else _gather(pieces)
    if not (memory.on_gpu and with_crc):  # the CPU computes checksums
        with suppress(NeedsStagingError):
            return send(memory)
    with memory.staging() as host:
        host.copy_from(memory)
        return send(host)


def _gather(pieces: Sequence[Memory]) -> Memory:
    whole, at = Memory.allocate(sum(piece.size for piece in pieces)), 0
    for piece in pieces:
        whole.slice(at, piece.size).copy_from(piece)
        at += piece.size
    return whole
