"""One batched GET request (docs/formats/batch-get.md)."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import TypeVar

from .._buffers.memory import Memory, copy_all
from .._config import MAX_TOKEN_BYTES
from .._net.http import MAX_DOCUMENT_BYTES, Request, Response, bucket_path
from .._net.nodes import Node
from .._net.transport import NeedsStagingError, Transport
from .._threads.job import Job
from .._types import BatchEntry, BatchResult
from ..errors import ProtocolError, S3Error

T = TypeVar("T", int, str)

MAX_ENTRIES = 1024
_MAX_STAGED_BYTES = 64 << 20
_RETRY_PAUSES_SECONDS = (0, 0.5, 2)
# Stores without batches answer in many ways, but not in these.
_CALLER_ERRORS = (
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "InvalidBucketName",
    "InvalidToken",
)


class BatchesUnsupportedError(S3Error):
    """The store has no batched GET."""


def send_batch(
    transport: Transport,
    job: Job,
    bucket: str,
    entries: Sequence[BatchEntry],
    memory: Memory | None,
) -> list[BatchResult]:
    """Read the entries into memory. Without memory, only look them up."""
    answered: Counter[Node] = Counter()  # a node that fails quickly would be the least busy again
    options = {"head": True} if memory is None else {"capacity": memory.size}
    body = json.dumps(
        {**options, "entries": [_encode(entry) for entry in entries]},
        ensure_ascii=False,
        separators=(",", ":"),
    )
    lengths = [MAX_TOKEN_BYTES if entry.length is None else entry.length for entry in entries]
    request = Request(
        "POST",
        bucket_path(bucket),
        {"objstore-batch": ""},
        {"content-type": "application/json", **transport.config.encryption.access_headers},
        body.encode(),
        longest_entry=max(lengths),
    )

    def send(target: Memory | None) -> list[BatchResult]:
        batch, receive = replace(request, memory=target), partial(_receive, entries, target)
        try:
            return transport.transfer(job, batch, receive, answered, most_bytes=sum(lengths))
        except S3Error as error:
            raise _explain(error) from None

    def send_once() -> list[BatchResult]:
        try:
            return send(memory)
        except NeedsStagingError:
            if memory is None:
                raise
        with transport.staging.lend(memory, memory.size) as host:
            results = send(host)
            transport.staging.copy(_bodies(results, memory, host))
            return results

    results = send_once()
    for pause in _RETRY_PAUSES_SECONDS:  # another node may reach the metadata or the KMS
        if all(result.status != HTTPStatus.SERVICE_UNAVAILABLE for result in results):
            break
        job.pause(pause)
        results = send_once()
    return results


def _bodies(
    results: Sequence[BatchResult], memory: Memory, host: Memory
) -> list[tuple[Memory, Memory]]:
    places = sorted((result.at, result.length) for result in results)
    return [(memory.slice(*place), host.slice(*place)) for place in places]


def _explain(error: S3Error) -> Exception:
    if error.code == "InvalidArgument":
        return ValueError(str(error))
    if error.status in (400, 405, 412, 501) and error.code not in _CALLER_ERRORS:
        message = f"{error} (batches need objstore on every endpoint)"
        return BatchesUnsupportedError(message, error.status, error.code)
    return error


def _encode(entry: BatchEntry) -> dict[str, str | int]:
    fields: dict[str, str | int | None] = {
        "key": entry.key,
        "offset": entry.offset or None,
        "length": entry.length,
        "at": entry.at,
        "versionId": entry.version_id,
        "ifMatch": entry.if_match,
    }
    return {name: value for name, value in fields.items() if value is not None}


def _receive(
    entries: Sequence[BatchEntry], memory: Memory | None, response: Response
) -> list[BatchResult]:
    if memory is None:
        return parse_manifest(response.read_document(), entries, None)
    if response.rdma_bytes is not None:
        results = parse_manifest(response.read_document(), entries, memory.size)
        if sum(result.length for result in results) != response.rdma_bytes:
            raise ProtocolError(
                f"the manifest does not add up to the {response.rdma_bytes} bytes written"
            )
        return results
    size = int.from_bytes(response.read_exactly(8), "big")
    if size > MAX_DOCUMENT_BYTES:
        raise ProtocolError(f"the manifest claims to have {size} bytes")
    results = parse_manifest(response.read_exactly(size), entries, memory.size)
    # Otherwise read_into stages each body by itself, in pieces of bounded size.
    at_once = memory.on_gpu and memory.size <= _MAX_STAGED_BYTES
    with memory.staging() if at_once else nullcontext(memory) as host:
        for result in results:
            response.read_into(host.slice(result.at, result.length))
        if at_once:
            copy_all(_bodies(results, memory, host))
    return results


def parse_manifest(
    data: bytes, entries: Sequence[BatchEntry], capacity: int | None
) -> list[BatchResult]:
    """Return the results, if each body is the requested range and lies within capacity."""
    try:
        document: object = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise ProtocolError("the manifest is not JSON") from error
    items = document.get("results") if isinstance(document, dict) else None
    if not isinstance(items, list) or len(items) != len(entries):
        raise ProtocolError(f"the manifest does not have {len(entries)} results")
    return [
        _parse_result(item, entry, capacity) for item, entry in zip(items, entries, strict=True)
    ]


def _parse_result(item: object, entry: BatchEntry, capacity: int | None) -> BatchResult:
    status = _field(item, "status", 0)
    if status != HTTPStatus.OK:
        return BatchResult(entry.key, status, _field(item, "code", ""), _field(item, "message", ""))
    size, at, length = _field(item, "size", 0), 0, 0
    if capacity is not None:
        at, length = _field(item, "at", 0), _field(item, "length", 0)
        if length != body_length(entry, size) or (
            length and (at + length > capacity or entry.at not in (None, at))
        ):
            raise ProtocolError(f"the manifest has {length} bytes at {at} for {entry}")
        at = min(at, capacity)  # of an empty body
    return BatchResult(
        entry.key,
        status,
        "",
        "",
        _field(item, "etag", ""),
        _field(item, "versionId", "") or None,
        size,
        at,
        length,
    )


def body_length(entry: BatchEntry, size: int) -> int:
    """Return how many bytes an entry reads from an object of that size."""
    rest = max(0, size - entry.offset)
    return rest if entry.length is None else min(entry.length, rest)


def _field(item: object, name: str, default: T) -> T:
    """Return a field that has the type of its default, and is not less."""
    value = item.get(name, default) if isinstance(item, dict) else None
    if not isinstance(value, type(default)) or value < default:
        raise ProtocolError(f"a result in the manifest has an invalid {name}")
    return value
