"""Host memory through which requests copy their data.

A token names one range, so small pieces are gathered into one buffer, or scattered from it. New
memory for each request would cost page faults and a registration, which take longer than the copy.
So a client reuses its buffers, and the Registry keeps their keys.

A buffer is reused only if its borrower has succeeded. Every lease has then ended, so no node
accesses it. After any error it is dropped, and a key that is still open keeps it allocated.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from .._buffers.memory import Memory, copy_all
from .._config import LOAD_BYTES, MAX_BLOCK_EXCESS
from .._stats import Counters
from .registry import Registry

_MIN_BLOCK_BYTES = 1 << 20
POOL_BYTES = LOAD_BYTES + (32 << 20)  # Small blocks must not displace the windows of a load.


def block_bytes(size: int) -> int:
    """Return the size of the block that serves `size` bytes."""
    return max(_MIN_BLOCK_BYTES, 1 << (size - 1).bit_length())


class StagingPool:
    """One transport's blocks. It has idle ones only while all together fit in POOL_BYTES.

    Nobody waits here, so a save cannot starve a load. Each call bounds what it borrows.
    A forked child has a new transport, and therefore a new pool.
    """

    def __init__(self, registry: Registry, counters: Counters) -> None:
        self._registry = registry
        self._counters = counters
        self._lock = threading.RLock()  # guards the fields below; a finalizer may release
        self._idle: list[Memory] = []  # the least recently used first
        self._bytes = 0  # idle or lent

    @contextmanager
    def lend(self, like: Memory, size: int) -> Iterator[Memory]:
        """Lend memory with undefined contents, for a copy to or from `like`.

        A GPU gets blocks of this pool only while its own pinned ones are used up.
        """
        if like.on_gpu:
            with like.pinned(size) as pinned:
                if pinned:
                    yield pinned
                    return
        host = self.take(size)
        host.near = like.near
        succeeded = False
        try:
            yield host
            succeeded = True
        finally:
            self.release(host, reuse=succeeded)

    def copy(self, pairs: Sequence[tuple[Memory, Memory]]) -> None:
        """Copy to each destination from its source, and count the bytes of GPU memory."""
        copy_all(pairs)
        if size := sum(to.size for to, source in pairs if to.gpu or source.gpu):
            self._counters.add("gpu_staged", size)

    def take(self, size: int) -> Memory:
        """Return memory with undefined contents. It must be passed to `release` once."""
        wanted = block_bytes(size)
        with self._lock:
            largest = MAX_BLOCK_EXCESS * wanted
            fitting = (idle for idle in reversed(self._idle) if wanted <= idle.size <= largest)
            block = min(fitting, key=lambda idle: idle.size, default=None)
            if block is None:
                replaced = next((idle for idle in self._idle if idle.size < wanted), None)
                block = Memory.allocate_scratch(wanted)
                self._bytes += wanted
            else:
                replaced = None
                self._idle.remove(block)
            if replaced:
                self._idle.remove(replaced)
        if replaced:
            self.release(replaced, reuse=False)
        self._trim(POOL_BYTES)
        host = block.slice(0, size)
        host.block = block
        return host

    def release(self, host: Memory, *, reuse: bool) -> None:
        """Give memory back. `reuse` says that every request with it has succeeded."""
        block = host.block or host
        with self._lock:
            if reuse:
                self._idle.append(block)
            else:
                self._bytes -= block.size
        if not reuse:
            self._registry.forget_block(block)
        self._trim(POOL_BYTES)

    def close(self) -> None:
        self._trim(0)

    def _trim(self, limit: int) -> None:
        surplus = []
        with self._lock:
            while self._idle and self._bytes > limit:
                surplus.append(self._idle.pop(0))
                self._bytes -= surplus[-1].size
        for block in surplus:
            self._registry.forget_block(block)
