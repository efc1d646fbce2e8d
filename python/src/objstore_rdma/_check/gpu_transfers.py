"""Moves a large part between the nodes and one GPU, with the client's own code, and times it.

One request alone would measure a node, and would never overlap a staged transfer with its copy. So
several downloads run at once, as in a job. They all bring the same bytes to the same memory.
"""

from __future__ import annotations

import os
import time
import warnings
from collections.abc import Callable
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import replace
from functools import partial

from .._buffers.memory import Memory
from .._config import SHORT_BYTES
from .._deadline import deadline
from .._net.http import Request
from .._net.transport import Transport
from .._threads.job import Job
from .._transfer.checksum import ALGORITHM, checksum
from .._transfer.download import Download
from .._transfer.put import put
from .._verbs import Rail
from ..errors import Error, FallbackWarning, ProtocolError
from .paths import INVERT
from .sample import Sample

_THREADS = 3  # their parts fit in the smallest BAR1, of 256 MiB
_MAX_ROUNDS = 5
_ENOUGH_SECONDS = 0.5
_WRONG_BYTES = "the read succeeded with wrong bytes; check this host's IOMMU and ACS settings"


class Transfers:
    """The way to and from GPU memory, by the transport's path. Rates are bytes a second.

    Downloads need memory of the sample's size. Uploads send random bytes, of any size.
    Each method raises Error unless the right bytes have taken exactly that path.
    """

    def __init__(
        self, transport: Transport, sample: Sample, memory: Memory, seconds: float
    ) -> None:
        self._transport = transport
        self._sample = sample
        self._memory = memory
        self._seconds = seconds

    def download(self) -> float:
        self._memory.copy_from(Memory.of(self._sample.data.translate(INVERT), writable=False))
        self._time(self._read, _THREADS)  # this tests the path and fills the pinned pool
        elapsed: list[float] = []
        while len(elapsed) < _MAX_ROUNDS and sum(elapsed) < _ENOUGH_SECONDS:
            elapsed.append(self._time(self._read, _THREADS))
        arrived = bytearray(self._memory.size)
        Memory.of(arrived, writable=True).copy_from(self._memory)
        if arrived != self._sample.data:
            raise ProtocolError(_WRONG_BYTES)
        return _THREADS * self._memory.size / min(elapsed)

    def upload(self, part: Request) -> float:
        """The node compares what it reads with a checksum that has not passed through the GPU."""
        source = Memory.of(os.urandom(self._memory.size), writable=False)
        self._memory.copy_from(source)
        request = replace(
            part,
            query={"partNumber": "1", **part.query},
            headers={f"x-amz-checksum-{ALGORITHM.lower()}": checksum(source.view)},
        )

        def send(job: Job) -> None:
            put(self._transport, job, request, [self._memory], rdma=True, with_crc=False)

        return self._memory.size / self._time(send, 1)

    def registration_seconds(self, rail: Rail) -> float:
        """Return what each direct request spends on registering its memory and releasing it."""
        began = time.monotonic()
        with closing(rail.register(self._memory, writable=True)):
            pass
        return time.monotonic() - began

    def _read(self, job: Job) -> None:
        sample = self._sample
        download = Download(self._transport, sample.bucket, sample.info.key, sample.info, job)
        download.read_range(0, self._memory)

    def _time(self, move: Callable[[Job], None], count: int) -> float:
        counts = self._transport.counters.counts
        staged = counts["gpu_staged", ""]
        with deadline(self._seconds):
            job = Job(count)
        with self._allow_short(), warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", FallbackWarning)
            began = time.monotonic()
            job.run([partial(move, job)] * count)
            elapsed = time.monotonic() - began
        if self._transport.config.gpu == "direct" and counts["gpu_staged", ""] > staged:
            causes = (text for w in caught if "host memory" in (text := str(w.message)))
            raise Error(next(causes, "the data passed through host memory"))
        return elapsed

    def _allow_short(self) -> AbstractContextManager[None]:
        """A short transfer is direct only within a registered buffer."""
        if self._memory.size < SHORT_BYTES:
            return self._transport.registry.keep(self._memory, [])
        return nullcontext()
