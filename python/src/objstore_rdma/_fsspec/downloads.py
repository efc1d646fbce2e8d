"""Lets the small files of one `get` share requests.

A request costs several times as much as storing a small file. fsspec starts a coroutine for each
file, about a hundred at once. Those that wait for their turn together form a group. One request
looks up the group's sizes, and each further one brings as many small files as fit.

A group stores a file only if one response has brought all of it. Any other file, such as a large,
missing or growing one, is then downloaded on its own, which also reports its error. A group serves
only one call, so its members have the same deadline and are cancelled together.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial

from .._transfer.batch import MAX_ENTRIES
from .._types import BatchEntry
from .._verbs import library
from ..client import Client
from ..errors import S3Error
from . import transfers
from .errors import as_os_errors
from .readahead import DIRECT_BYTES
from .threads import in_thread
from .transfers import Location, Report

_BATCH_BYTES = 4 << 20
_BATCHES_PER_MEMLOCK_LIMIT = 8  # concurrent ones then lock at most half of it


@dataclass
class _File:
    location: Location
    path: str
    report: Report
    is_stored: bool = False
    error: OSError | None = None  # It concerns only this file's destination.


_Batch = list[tuple[_File, BatchEntry]]


class _Group:
    """Files of one bucket. It takes more of them until it gets one of the slots."""

    def __init__(self, slots: asyncio.Semaphore) -> None:
        self.files: list[_File] = []
        self.is_open = True
        self.task = asyncio.ensure_future(self._run(slots))

    async def _run(self, slots: asyncio.Semaphore) -> None:
        async def store(batch: _Batch) -> None:
            async with slots:
                await in_thread(partial(_store, batch))

        async with slots:
            self.is_open = False
            if len(self.files) == 1:
                return
            batches = await in_thread(partial(_plan, self.files))
        # No thread may still write when an error leaves.
        for error in await asyncio.gather(*map(store, batches), return_exceptions=True):
            if error is not None:
                raise error


# A finalizer inherits this context, but has its own slots, and must not queue behind other calls.
_groups: ContextVar[dict[tuple[Client, str, asyncio.Semaphore], _Group] | None] = ContextVar(
    "groups", default=None
)


@contextmanager
def sharing_requests() -> Iterator[None]:
    """Group the downloads that this block starts."""
    outer = _groups.get()
    _groups.set({})
    try:
        yield
    finally:
        _groups.set(outer)


async def download(location: Location, path: str, report: Report, slots: asyncio.Semaphore) -> None:
    """Store an object in a local file. Each thread that works for this takes one of the slots."""
    file, groups = _File(location, path, report), _groups.get()
    if groups is not None and location.version is None:
        kind = location.client, location.bucket, slots
        group = groups.get(kind)
        if group is None or not group.is_open or len(group.files) == MAX_ENTRIES:
            group = groups[kind] = _Group(slots)
        group.files.append(file)
        await group.task
    if file.error:
        raise file.error
    if not file.is_stored:
        async with slots:
            await in_thread(partial(transfers.get, location, path, report))


def _plan(files: list[_File]) -> list[_Batch]:
    """Look the files up, and divide the small ones among requests."""
    location, room, capacity = files[0].location, 0, _BATCH_BYTES
    if (limit := library.memlock_limit()) is not None:
        capacity = min(capacity, limit // _BATCHES_PER_MEMLOCK_LIMIT)
    batches: list[_Batch] = []
    with as_os_errors(), suppress(S3Error):
        found = location.client.head_batch(location.bucket, [f.location.key for f in files])
        for file, result in zip(files, found, strict=True):
            if result.ok and result.size < DIRECT_BYTES and result.size <= capacity:
                if not batches or result.size > room:
                    batches.append([])
                    room = capacity
                entry = BatchEntry(result.key, 0, result.size, at=capacity - room)
                batches[-1].append((file, entry))
                room -= result.size
    return batches


def _store(batch: _Batch) -> None:
    found = transfers.read_batch(batch[0][0].location, [entry for _, entry in batch])
    for (file, _), (result, data) in zip(batch, found, strict=False):
        if result.ok and len(data) == result.size:
            try:
                transfers.store(file.path, result.size, [data], file.report)
                file.is_stored = True
            except OSError as error:
                file.error = error
