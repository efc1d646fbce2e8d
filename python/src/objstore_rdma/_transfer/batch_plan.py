"""Spreads a batch of any size over several requests.

A node checks the destinations of one request only. So for a batch that needs several, the client
places and checks every body before it sends the first token. It looks up the sizes first, unless
the entries themselves state destinations that fit.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from itertools import chain, groupby, pairwise
from typing import NamedTuple

from .._buffers.memory import Memory
from .._config import MAX_TOKEN_BYTES, check_integer, check_key
from .._net.transport import Transport
from .._threads.job import Job
from .._types import BatchEntry, BatchResult
from .batch import MAX_ENTRIES, body_length, send_batch

_ALIGNMENT = 64


class Destination(NamedTuple):
    """The bytes of the buffer that are reserved for an entry."""

    start: int
    end: int
    entry: int


def check_entries(entries: Iterable[str | BatchEntry]) -> list[BatchEntry]:
    if isinstance(entries, (str, bytes)):
        raise TypeError("expected a list of keys; write [key] for a single one")
    return [_check_entry(entry) for entry in entries]


def _check_entry(entry: str | BatchEntry) -> BatchEntry:
    if not isinstance(entry, BatchEntry):
        return BatchEntry(check_key(entry))
    return BatchEntry(
        check_key(entry.key),
        check_integer("offset", entry.offset),
        None if entry.length is None else check_integer("length", entry.length),
        None if entry.at is None else check_integer("at", entry.at),
        entry.version_id,
        entry.if_match,
    )


def head_batch(
    transport: Transport, bucket: str, entries: Sequence[BatchEntry]
) -> list[BatchResult]:
    job = Job(transport.config.threads)
    tasks = [
        partial(send_batch, transport, job, bucket, entries[start : start + MAX_ENTRIES], None)
        for start in range(0, len(entries), MAX_ENTRIES)
    ]
    return list(chain.from_iterable(job.run(tasks)))


def get_batch(
    transport: Transport, bucket: str, entries: Sequence[BatchEntry], memory: Memory
) -> list[BatchResult]:
    job, part_size = Job(transport.config.threads), transport.config.part_size
    if 0 < len(entries) <= MAX_ENTRIES and memory.size <= part_size:
        return send_batch(transport, job, bucket, entries, memory)

    destinations = _stated_destinations(entries, memory.size)
    if destinations is None:
        lookups = head_batch(transport, bucket, entries)
        results, destinations = dict(enumerate(lookups)), place(entries, lookups, memory.size)
    else:  # an entry without bytes is nothing but a lookup
        empty = {index: entry for index, entry in enumerate(entries) if not entry.length}
        results = dict(zip(empty, head_batch(transport, bucket, list(empty.values())), strict=True))

    def read(group: list[Destination]) -> None:
        base = group[0].start
        placed = [
            replace(entries[d.entry], at=d.start - base, length=d.end - d.start) for d in group
        ]
        answers = send_batch(
            transport, job, bucket, placed, memory.slice(base, group[-1].end - base)
        )
        for (start, _, index), answer in zip(group, answers, strict=True):
            if not answer.ok:
                results[index] = answer
            elif answer.length == body_length(entries[index], answer.size):
                results[index] = replace(answer, at=start)
            else:
                results[index] = BatchResult(
                    answer.key,
                    HTTPStatus.PRECONDITION_FAILED,
                    "PreconditionFailed",
                    "the object grew during the batch; read it again",
                )

    if slices := transport.registry.slices(memory):
        groups = split_at_slices(destinations, part_size, *slices)
    else:  # each request registers the whole span of its destinations
        groups = split(destinations, part_size, part_size)
    job.run([partial(read, group) for group in groups])
    return [results[index] for index in range(len(entries))]


def _stated_destinations(entries: Sequence[BatchEntry], capacity: int) -> list[Destination] | None:
    """Return the destinations if they are valid whatever the objects' sizes."""
    destinations = []
    for index, entry in enumerate(entries):
        if entry.at is None or entry.length is None or entry.length > MAX_TOKEN_BYTES:
            return None
        if entry.length:
            destinations.append(Destination(entry.at, entry.at + entry.length, index))
    with suppress(ValueError):  # shorter or absent objects may still fit
        return _sorted_and_checked(destinations, capacity)
    return None


def place(
    entries: Sequence[BatchEntry], lookups: Sequence[BatchResult], capacity: int
) -> list[Destination]:
    """Return the destinations of all bodies that are not empty, in the buffer's order."""
    destinations: list[Destination] = []
    end = 0
    for index, (entry, lookup) in enumerate(zip(entries, lookups, strict=True)):
        if not lookup.ok:
            continue
        start = end + -end % _ALIGNMENT if entry.at is None else entry.at
        end = start + body_length(entry, lookup.size)
        if end - start > MAX_TOKEN_BYTES:
            raise ValueError(f"{entry.key!r} is too large for a batch; read it with get_into")
        if end > start:
            destinations.append(Destination(start, end, index))
    return _sorted_and_checked(destinations, capacity)


def _sorted_and_checked(destinations: list[Destination], capacity: int) -> list[Destination]:
    destinations.sort()
    for first, second in pairwise(destinations):
        if second.start < first.end:
            raise ValueError(
                f"entries {first.entry} and {second.entry} overlap at byte {second.start}; "
                "change their `at`"
            )
    if destinations and destinations[-1].end > capacity:
        raise ValueError(
            f"the batch needs {destinations[-1].end} bytes, but the buffer has {capacity}; "
            "pass a larger buffer or fewer entries"
        )
    return destinations


def split_at_slices(
    destinations: Sequence[Destination], max_bytes: int, slice_bytes: int, offset: int
) -> list[list[Destination]]:
    """Keep each request within one slice of a registered buffer, whose key it can then use.

    The batch's memory starts at `offset` in that buffer. A body in several slices goes alone.
    """

    def touched(body: Destination) -> tuple[int, int]:
        return (offset + body.start) // slice_bytes, (offset + body.end - 1) // slice_bytes

    runs = [list(run) for _, run in groupby(destinations, touched)]
    return [group for run in runs for group in split(run, max_bytes, slice_bytes)]


def split(
    destinations: Sequence[Destination], max_bytes: int, max_span: int
) -> list[list[Destination]]:
    """Group neighbours into requests. Only a single destination may exceed the limits."""
    groups: list[list[Destination]] = []
    room = 0
    for destination in destinations:
        size = destination.end - destination.start
        if (
            size > room
            or len(groups[-1]) == MAX_ENTRIES
            or destination.end - groups[-1][0].start > max_span
        ):
            groups.append([])
            room = max_bytes
        groups[-1].append(destination)
        room -= size
    return groups
