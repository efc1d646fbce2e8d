"""Decides how long memory stays registered."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass

from ._kept import KeptBuffer, Key
from ._memory import Memory
from ._ordering import Ordering
from ._verbs import Rail, Region
from .errors import MemlockError

_EXCHANGES_PER_ATTEMPT = 3  # at most: a token for an evicted RC connection, a connect, a token


@dataclass
class Lease:
    """A region for one attempt."""

    region: Region
    answered: bool = False  # the gateway has said that it no longer accesses the memory
    writes_open: bool = False  # but a storage node may still write to it


class Registry:
    """Registers memory for each attempt, unless the caller keeps it registered.

    A gateway may go on writing after a request that it has not answered. With direct placement, a
    storage node that was frozen may write even after the answer. So when a lease ends, either no
    node can still write or the region is revoked. Revoking it fails no other attempt.

    A kept buffer is referenced, so its addresses cannot be recycled.
    """

    def __init__(self, ordering: Ordering, timeout: int) -> None:
        self._ordering = ordering
        self._timeout = timeout
        self._buffers: list[KeptBuffer] = []

    @contextmanager
    def keep(self, memory: Memory, rails: Sequence[Rail]) -> Iterator[None]:
        """Keep memory registered during the block."""
        kept = KeptBuffer(memory, _EXCHANGES_PER_ATTEMPT * self._timeout)
        try:
            for rail in rails:
                with self._lease(kept, rail, memory, writable=True, private=False) as lease:
                    lease.answered = True  # no token is out
            self._buffers.append(kept)
            yield
        finally:
            if kept in self._buffers:
                self._buffers.remove(kept)
            kept.close()

    def covers(self, memory: Memory) -> bool:
        return self._find(memory) is not None

    def _find(self, memory: Memory) -> KeptBuffer | None:
        for kept in self._buffers.copy():
            whole = kept.memory
            if (
                whole.on_gpu == memory.on_gpu
                and 0 <= memory.address - whole.address <= whole.size - memory.size
            ):
                return kept
        return None

    def lease(
        self, rail: Rail, memory: Memory, *, writable: bool, private: bool = False
    ) -> AbstractContextManager[Lease]:
        """Lend a region. `private` prefers one that can be revoked without waiting for others."""
        return self._lease(self._find(memory), rail, memory, writable=writable, private=private)

    @contextmanager
    def _lease(
        self, kept: KeptBuffer | None, rail: Rail, memory: Memory, *, writable: bool, private: bool
    ) -> Iterator[Lease]:
        def acquire() -> tuple[Key | None, Region]:
            relaxed = self._ordering.relaxed
            if kept and (key := kept.acquire(rail, memory, relaxed=relaxed, private=private)):
                return key, key.region
            return None, rail.register(memory, writable=writable, relaxed=relaxed)

        try:
            key, region = acquire()
        except MemlockError:
            if not self._buffers:
                raise
            for other in self._buffers.copy():
                other.shrink()
            key, region = acquire()
        lease = Lease(region)
        try:
            yield lease
        finally:
            if kept is None or key is None:
                region.close()
            else:
                kept.release(key, revoke=lease.writes_open or not lease.answered)
                if writable and memory.gpu:  # closing a region does this too
                    memory.gpu.flush_rdma_writes()

    def close(self) -> None:
        for kept in self._buffers.copy():
            kept.close()
