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
from .._config import SHORT_BYTES
from .._net.transport import Transport
from .._rdma.registry import lockable_bytes
from .._threads import handover
from .._threads.job import Job, Ticket
from .._transfer.batch import MAX_ENTRIES, BatchesUnsupportedError, send_batch
from .._transfer.download import NO_BATCHES_SECONDS, Download, fill, has_batches, keep_in_place
from .._transfer.read_plan import NARROW, Limits, Range, Run, Window, plan_reads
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

    def start(self, ranges: Ranges, limits: Limits) -> Ticket:
        """Starts to fill the ranges, which must lie within their objects."""
        memories = [memory for group in ranges.values() for _, memory in group]
        synchronize_all(memories)

        def submit(transport: Transport) -> Ticket:
            plan = partial(plan_reads, part_size=transport.config.part_size, read_gaps=True)
            if not has_batches(transport):
                windows = [w for file in ranges for w in plan({file: ranges[file]}, limits=NARROW)]
            elif transport.registry.keeps_any(memories):
                windows = plan(ranges, limits=limits._replace(short_bytes=SHORT_BYTES))
            else:
                windows = plan(ranges, limits=keep_in_place(transport, limits, memories))
            return self._enqueue([partial(self._read, window) for window in windows])

        return self.client._call(submit)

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
            self.finish(self.start(group, Limits.of(size, lockable_bytes())))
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

    def _read(self, window: Window[ObjectInfo], transport: Transport) -> None:
        fill(transport, self, window, partial(self._read_runs, window.runs, transport))

    def _read_runs(
        self, runs: Mapping[ObjectInfo, list[Run]], transport: Transport, memory: Memory
    ) -> None:
        if len(runs) > 1:
            entries = [BatchEntry(f.key, *run, if_match=f.etag) for f in runs for run in runs[f]]
            results = self._try_batch(transport, entries, memory)
            expected = [(entry.if_match, entry.length) for entry in entries]
            if [(result.etag, result.length) for result in results if result.ok] == expected:
                return
        # Download explains errors, and finds a replaced version if the bucket keeps it.
        for file, own in runs.items():
            Download(transport, self.bucket, file.key, file, self).read_runs(own, memory)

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
