"""Decides how long memory stays registered."""

from __future__ import annotations

import math
import os
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from .._buffers.memory import Memory
from .._threads.handover import lane
from .._threads.job import Job
from .._verbs import BarFullError, Rail, Region, library
from .._verbs.region import registered_host_bytes
from ..errors import MemlockError, RDMAUnavailableError, RevocationError
from .kept import KeptBuffer, Key
from .ordering import Ordering

T = TypeVar("T")

_EXCHANGES_PER_ATTEMPT = 3  # at most: a token for an evicted RC connection, a connect, a token
_MIN_EXTRA_BYTES = 1 << 30  # what one call registers by default if nothing is kept
_POLL_SECONDS = 0.01

# The kept buffers of all clients, which share the process's locked memory and each GPU's BAR1.
_all_kept: set[KeptBuffer] = set()
os.register_at_fork(after_in_child=_all_kept.clear)


@dataclass
class Lease:
    """A region for one attempt."""

    region: Region
    answered: bool = False  # the gateway has said that it no longer accesses the memory
    writes_open: bool = False  # but a storage node may still write to it


class Registry:
    """Registers memory for each attempt, except the caller's kept buffers and staging blocks.

    A gateway may go on writing after a request that it has not answered. With direct placement, a
    storage node that was frozen may write even after the answer. So when a lease ends, either no
    node can still write or the region is revoked. No other attempt uses it meanwhile.

    Kept buffers and staging blocks are referenced here, so their addresses are not recycled.
    """

    def __init__(self, ordering: Ordering, timeout: int) -> None:
        self._ordering = ordering
        self._wait_seconds = _EXCHANGES_PER_ATTEMPT * timeout
        self._buffers: list[KeptBuffer] = []
        self._blocks: dict[int, KeptBuffer] = {}  # by address
        self._users: set[object] = set()  # the leases that hold a region, or are registering one

    @contextmanager
    def keep(self, memory: Memory, rails: Sequence[Rail]) -> Iterator[None]:
        """Keep memory registered during the block. Other rails register it as they use it."""
        kept = KeptBuffer(memory, memory.size + max(2 * memory.size, _MIN_EXTRA_BYTES))
        try:
            for rail in rails:
                for start in range(0, memory.size, kept.slice_bytes):
                    add = partial(kept.add_slice, rail, start, relaxed=self._ordering.relaxed)
                    self._making_room(add, None, Job().pause)
            self._buffers.append(kept)
            _all_kept.add(kept)
            yield
        finally:
            if kept in self._buffers:
                self._buffers.remove(kept)
            _discard(kept)

    def slices(self, memory: Memory) -> tuple[int, int] | None:
        """Return the slice size of the kept buffer around the memory, and the memory's offset."""
        kept = self._find(memory)
        return (kept.slice_bytes, memory.address - kept.memory.address) if kept else None

    def keeps_any(self, memories: Iterable[Memory]) -> bool:
        """Report whether any of the memories lies in a kept buffer."""
        return bool(self._buffers) and any(map(self._find, memories))

    def _find(self, memory: Memory) -> KeptBuffer | None:
        for kept in self._buffers.copy():
            whole = kept.memory
            if (
                whole.on_gpu == memory.on_gpu
                and 0 <= memory.address - whole.address <= whole.size - memory.size
            ):
                return kept
        return None

    def _find_block(self, block: Memory) -> KeptBuffer:
        if block.address not in self._blocks:
            _all_kept.add(self._blocks.setdefault(block.address, KeptBuffer(block, block.size)))
        return self._blocks[block.address]

    def forget_block(self, block: Memory) -> None:
        """Close the keys of a staging block that will not be used again."""
        if kept := self._blocks.pop(block.address, None):
            with suppress(RevocationError):  # no node uses an idle key
                _discard(kept)

    @contextmanager
    def lease(
        self,
        rail: Rail,
        memory: Memory,
        *,
        writable: bool,
        pause: Callable[[float], None] = time.sleep,
    ) -> Iterator[Lease]:
        """Lend a region. A wait for locked memory calls `pause`, which may raise to end it."""
        kept = self._find(memory) or (self._find_block(memory.block) if memory.block else None)
        user = object()

        def acquire() -> tuple[Key | None, Region]:
            if not memory.on_gpu:
                self._users.add(user)
            try:
                return self._acquire(rail, memory, kept, writable=writable)
            except BaseException:
                self._users.discard(user)
                raise

        key, region = self._making_room(acquire, kept, pause, memory.size)
        lease = Lease(region)
        try:
            yield lease
        finally:
            try:
                if kept is None or key is None:
                    region.close()
                else:
                    kept.release(key, revoke=lease.writes_open or not lease.answered)
                    if writable and memory.gpu:  # closing a region does this too
                        memory.gpu.flush_rdma_writes()
            finally:
                self._users.discard(user)

    def _acquire(
        self, rail: Rail, memory: Memory, kept: KeptBuffer | None, *, writable: bool
    ) -> tuple[Key | None, Region]:
        relaxed = self._ordering.relaxed
        try:
            if kept:
                key = kept.acquire(rail, memory, relaxed=relaxed)
                return key, key.region
        except RDMAUnavailableError as error:
            if error.reason != "fork":  # an older kernel allows no lasting registration
                raise
        return None, rail.register(memory, writable=writable, relaxed=relaxed)

    def _making_room(
        self,
        register: Callable[[], T],
        own: KeptBuffer | None,
        pause: Callable[[float], None],
        request_bytes: float = math.inf,
    ) -> T:
        """Call `register`. If memory is scarce, close saved keys and call it again.

        Extra keys give way to anyone, and slices only to requests within their `own` buffer. So a
        limit that allows the kept buffers themselves fails no request within them. A request that
        fits beside the slices also waits for this client's other requests.
        """
        try:
            return register()
        except BarFullError:
            _shrink_all(on_gpu=True)
            return register()  # or else the caller stages, which is faster than waiting
        except MemlockError:
            leaving = _shrink_all(on_gpu=False)
        fits_alone = request_bytes <= (library.memlock_limit() or 0) - _slice_bytes()
        deadline = time.monotonic() + self._wait_seconds
        while time.monotonic() < deadline:
            leaving, crowded = [key for key in leaving if not key.closed], bool(self._users)
            with suppress(MemlockError):
                return register()
            if awaited := leaving + (own.give_way() if own else []):
                while not any(key.closed for key in awaited) and time.monotonic() < deadline:
                    pause(_POLL_SECONDS)
            elif fits_alone and (crowded or self._users):
                pause(_POLL_SECONDS)
                leaving = _shrink_all(on_gpu=False)
            else:
                break
        return register()

    def close(self) -> None:
        with ExitStack() as despite_errors:
            for kept in (*self._buffers, *self._blocks.values()):
                despite_errors.callback(_discard, kept)


def lockable_bytes() -> int | None:
    """Return what the memlock limit leaves to requests, or None without a limit.

    Other libraries, such as NCCL, and the slices of kept buffers do not give way. This takes no
    lock, so any thread may call it.
    """
    if (limit := library.memlock_limit()) is None:
        return None
    foreign = max(0, library.pinned_bytes() - registered_host_bytes())
    return max(0, limit - foreign - _slice_bytes())


def _slice_bytes() -> int:
    return sum(k.registered_slice_bytes() for k in _all_kept.copy() if not k.memory.on_gpu)


def _shrink_all(*, on_gpu: bool) -> list[Key]:
    buffers = [k for k in _all_kept.copy() if k.memory.on_gpu == on_gpu and k.lane == lane()]
    return [key for kept in buffers for key in kept.shrink()]


def _discard(kept: KeptBuffer) -> None:
    _all_kept.discard(kept)
    kept.close()
