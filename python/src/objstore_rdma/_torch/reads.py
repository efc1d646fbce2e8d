"""Background reads from many objects.

A checkpoint has a file for each rank, and a model one for each shard. Reading them in turn costs
several round trips per file. Here all requests of a load share one queue and the client's number
of threads, and short ranges of different files share a batched GET.

Every range comes from the version that its caller names. Once the `with` block has ended, no node
accesses the user's tensors.
"""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial

from .. import BatchEntry, BatchResult, Client, ObjectInfo
from .._buffers.memory import Memory, synchronize_all
from .._net.transport import Transport
from .._rdma.staging import block_bytes
from .._threads import handover
from .._threads.job import Job, Ticket
from .._transfer.batch import MAX_ENTRIES, BatchesUnsupportedError, send_batch
from .._transfer.download import NO_BATCHES_SECONDS, Download, has_batches
from .._transfer.read_plan import NARROW, WIDE, Layout, Range, plan_reads
from ..errors import S3Error

Ranges = Mapping[ObjectInfo, list[Range]]
_Task = Callable[[Transport], None]

# `fetch` reads groups of about this size.
_FETCH_BYTES = 8 << 20


class Reads(Job):
    """The requests of one load from one bucket. The first failure ends them all."""

    _daemon = False  # A thread that frees a tensor while the interpreter exits aborts the process.

    def __init__(self, client: Client, bucket: str) -> None:
        super().__init__(client._config.threads)
        self.client = client
        self.bucket = bucket
        self._pid = os.getpid()

    def __enter__(self) -> Reads:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if os.getpid() != self._pid:  # A forked child must not shut down its parent's sockets.
            return
        if kind is GeneratorExit:
            # A finalizer need not wait: the requests alone hold the tensors that were not yielded.
            handover.release(self.close, self._level)
        else:
            handover.entry(self.close)()

    def start(self, ranges: Ranges) -> Ticket:
        """Starts to fill the ranges, which must lie within their objects."""
        synchronize_all(memory for group in ranges.values() for _, memory in group)
        return self.client._call(partial(self._submit, ranges))

    def _submit(self, ranges: Ranges, transport: Transport) -> Ticket:
        plan = _plan(ranges, transport.config.part_size, batches=has_batches(transport))
        return self._enqueue([partial(self._read, request) for request in plan])

    def finish(self, ticket: Ticket) -> None:
        """Waits for a ticket's requests, or raises the load's first error."""
        self.check_process()
        handover.entry(super().finish)(ticket)

    def check_process(self) -> None:
        if os.getpid() != self._pid:
            raise RuntimeError("this load began before a fork; start a new one in this process")

    def fetch(self, ranges: Iterable[tuple[ObjectInfo, int, int]]) -> Iterator[bytearray]:
        """Yields the bytes at each (version, offset, length)."""
        pending = deque(ranges)
        while pending:
            group: dict[ObjectInfo, list[Range]] = {}
            bodies, size = [], 0
            while pending and size < _FETCH_BYTES:
                version, offset, length = pending.popleft()
                bodies.append(bytearray(length))
                group.setdefault(version, []).append((offset, Memory.of(bodies[-1], writable=True)))
                size += length
            self.finish(self.start(group))
            yield from bodies

    @handover.entry
    def versions(self, keys: Sequence[str]) -> list[ObjectInfo]:
        """Returns the current version of each key."""
        found: dict[str, ObjectInfo] = {}

        def head(key: str, transport: Transport) -> None:
            found[key] = Download(transport, self.bucket, key, None, self).head()

        with self.client._open() as transport:
            for start in range(0, len(keys), MAX_ENTRIES):
                entries = [BatchEntry(key) for key in keys[start : start + MAX_ENTRIES]]
                for r in self._try_batch(transport, entries, None):
                    if r.ok:
                        found[r.key] = ObjectInfo(r.key, r.size, r.etag, r.version_id)
        self.finish(self._enqueue([partial(head, key) for key in keys if key not in found]))
        return [found[key] for key in keys]

    def _enqueue(self, tasks: Sequence[_Task]) -> Ticket:
        return self.submit([partial(self._run, task) for task in tasks], Ticket())

    def _run(self, task: _Task) -> None:
        with self.client._open() as transport:
            task(transport)

    def _read(self, request: Ranges, transport: Transport) -> None:
        if len(request) == 1 or not self._read_as_batch(request, transport):
            # Download explains errors, and finds a replaced version if the bucket keeps it.
            for version, group in request.items():
                download = Download(transport, self.bucket, version.key, version, self)
                download.read_group(group, read_gaps=True)

    def _read_as_batch(self, request: Ranges, transport: Transport) -> bool:
        """Reports whether one batched GET has filled all ranges."""
        layout = Layout(read_gaps=True)
        entries = [
            BatchEntry(file.key, *run, if_match=file.etag)
            for file, group in request.items()
            for run in layout.add(group)
        ]
        expected = [(entry.if_match, entry.length) for entry in entries]
        with (
            self.copying(block_bytes(layout.size)),
            transport.staging.lend(layout.first_target, layout.size) as scratch,
        ):
            results = self._try_batch(transport, entries, scratch)
            if [(result.etag, result.length) for result in results if result.ok] != expected:
                return False
            transport.staging.copy(layout.copies(scratch))
        return True

    def _try_batch(
        self, transport: Transport, entries: list[BatchEntry], memory: Memory | None
    ) -> list[BatchResult]:
        """Returns no results if the caller should send ordinary requests instead."""
        if len(entries) > 1 and has_batches(transport):
            try:
                return send_batch(transport, self, self.bucket, entries, memory)
            except BatchesUnsupportedError:
                transport.store_lacks_batches_until = time.monotonic() + NO_BATCHES_SECONDS
            except (S3Error, ValueError):
                pass  # The batch was refused as a whole, perhaps for the size of its metadata.
        return []


def _plan(ranges: Ranges, part_size: int, *, batches: bool) -> list[Ranges]:
    """Returns the ranges of each request, joining the short ones of different objects."""
    if not batches:
        return [
            {version: group}
            for version, all_ranges in ranges.items()
            for group in plan_reads(all_ranges, part_size, NARROW)
        ]
    requests: list[Ranges] = []
    shared: dict[ObjectInfo, list[Range]] = {}
    free_bytes = free_entries = 0
    for version, all_ranges in ranges.items():
        for group in plan_reads(all_ranges, part_size, WIDE):
            if group[0][1].size >= WIDE.small_bytes:
                requests.append({version: group})
                continue
            size = sum(memory.size for _, memory in group)
            if size > free_bytes or len(group) > free_entries:
                requests.append(shared := {})
                free_bytes, free_entries = min(WIDE.scratch_bytes, part_size), MAX_ENTRIES
            shared.setdefault(version, []).extend(group)
            free_bytes -= size
            free_entries -= len(group)
    return requests
