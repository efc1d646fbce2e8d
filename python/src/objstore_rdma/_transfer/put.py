"""Sends the data of one PutObject or UploadPart."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import accumulate

from .._buffers.memory import Memory
from .._config import STAGING_BYTES
from .._net.http import Request, Response
from .._net.transport import NeedsStagingError, Transport
from .._rdma.staging import block_bytes
from .._threads.job import Job
from ..errors import ProtocolError
from .checksum import ALGORITHM, checksum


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

    repeated = False

    def send(memory: Memory) -> Stored:
        headers, crc = {**request.headers, "x-amz-objstore-etag": "fast"}, None
        if with_crc:
            crc = headers[f"x-amz-checksum-{ALGORITHM.lower()}"] = checksum(memory.view)

        def receive(response: Response) -> Stored:
            if not (etag := response.headers.get("etag")):
                raise ProtocolError(f"{request}: the response has no ETag")
            version_id = response.headers.get("x-amz-version-id")
            return Stored(etag, version_id, crc, repeated or response.repeated)

        carry = transport.transfer if rdma else transport.request
        return carry(job, replace(request, headers=headers, memory=memory), receive)

    if not pieces:
        return send(Memory.allocate(0))
    if len(pieces) == 1 and not (pieces[0].on_gpu and with_crc):  # the CPU computes checksums
        try:
            return send(pieces[0])
        except NeedsStagingError as error:
            repeated = error.outcome_unknown
    *starts, size = accumulate((piece.size for piece in pieces), initial=0)
    like = max(pieces, key=lambda piece: piece.on_gpu)
    with job.copying(block_bytes(size), STAGING_BYTES), transport.staging.lend(like, size) as host:
        places = zip(pieces, starts, strict=True)
        transport.staging.copy([(host.slice(at, piece.size), piece) for piece, at in places])
        return send(host)
