"""Decides how long memory stays registered."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field

from ._memory import Memory
from ._ordering import Ordering
from ._verbs import Rail, Region


@dataclass(eq=False)
class _Registration:
    memory: Memory
    regions: dict[Rail, Region] = field(default_factory=dict)
    users: Counter[Region] = field(default_factory=Counter)
    lock: threading.Lock = field(default_factory=threading.Lock)
    closed: bool = False

    @contextmanager
    def use(self, rail: Rail, *, relaxed: bool) -> Iterator[Region | None]:
        """Yield the rail's region, or None if it is closed or in use with the other ordering."""
        with self.lock:
            region = self._region(rail, relaxed=relaxed)
            if region:
                self.users[region] += 1
        try:
            yield region
        finally:
            if region:
                with self.lock:
                    self.users -= Counter([region])

    def _region(self, rail: Rail, *, relaxed: bool) -> Region | None:
        current = self.regions.get(rail)
        if current and current.relaxed != relaxed:
            if self.users[current]:
                return None
            self.regions.pop(rail).close()
        if not self.closed and rail not in self.regions:
            self.regions[rail] = rail.register(
                self.memory, writable=True, relaxed=relaxed, lasting=True
            )
        return self.regions.get(rail)

    def revoke(self, rail: Rail, region: Region) -> None:
        with self.lock:  # held throughout, so that a second caller waits for the revocation
            if self.regions.get(rail) is region:
                del self.regions[rail]
            region.close()

    def close(self) -> None:
        with self.lock, ExitStack() as stack:
            self.closed = True
            while self.regions:
                stack.callback(self.regions.popitem()[1].close)


@dataclass
class Lease:
    """A region for one attempt."""

    region: Region
    answered: bool = False  # the node has said that it no longer accesses the memory


class Registry:
    """Registers memory for each attempt, unless the caller has registered it for longer.

    A node may go on writing after a request that it has not answered. So when a lease ends, either
    the node has answered or the region is revoked. Revoking a shared region also fails the other
    attempts that use it, which are then retried with a new one.

    A registration holds a reference to its buffer, so its addresses cannot be recycled.
    """

    def __init__(self, ordering: Ordering) -> None:
        self._ordering = ordering
        self._registrations: list[_Registration] = []

    @contextmanager
    def keep(self, memory: Memory, rails: Sequence[Rail]) -> Iterator[None]:
        """Keep memory registered during the block."""
        registration = _Registration(memory)
        self._registrations.append(registration)
        try:
            for rail in rails:
                with registration.use(rail, relaxed=self._ordering.relaxed):
                    pass
            yield
        finally:
            self._registrations.remove(registration)
            registration.close()

    def covers(self, memory: Memory) -> bool:
        return self._find(memory) is not None

    def _find(self, memory: Memory) -> _Registration | None:
        for registration in self._registrations.copy():
            whole = registration.memory
            if (
                whole.on_gpu == memory.on_gpu
                and 0 <= memory.address - whole.address <= whole.size - memory.size
            ):
                return registration
        return None

    @contextmanager
    def lease(self, rail: Rail, memory: Memory, *, writable: bool) -> Iterator[Lease]:
        registration, relaxed = self._find(memory), self._ordering.relaxed
        with registration.use(rail, relaxed=relaxed) if registration else nullcontext() as shared:
            lease = Lease(shared or rail.register(memory, writable=writable, relaxed=relaxed))
            try:
                yield lease
            finally:
                if registration is None or shared is None:
                    lease.region.close()
                elif not lease.answered:
                    registration.revoke(rail, shared)
                elif writable and memory.gpu:  # closing a region does this too
                    memory.gpu.flush_rdma_writes()

    def close(self) -> None:
        for registration in self._registrations.copy():
            registration.close()
