"""Host memory for the copy of a whole training state.

A GPU copies into pinned memory many times faster than into ordinary memory, but pinning is slow
too. So the process keeps one block pinned, and lends it to each copy that fits in it.

The block is lent again only when nothing refers to its last loan any more. If something still does,
such as an unfinished upload, a new block replaces it. The old one is unpinned at once, because no
GPU writes to it again, and it is freed with its last reference.

There is no lock, so that a signal handler may save. A borrower takes the block out of `_kept`.
"""

from __future__ import annotations

import os
import weakref
from collections.abc import Iterator
from contextlib import contextmanager

from . import cuda
from .memory import Memory


class _Loan:
    """Lives for as long as any view of the lent memory."""


class _Block:
    def __init__(self, gpu: cuda.Gpu, size: int) -> None:
        self._gpu = gpu
        self._memory = Memory.allocate_scratch(size)  # a fork would copy other pinned pages
        self._loan: weakref.ref[_Loan] | None = None

    def pin(self) -> bool:
        return self._gpu.pin(self._memory.address, self._memory.size, self._memory)

    def unpin(self) -> None:
        self._gpu.unpin(self._memory.address)

    def can_lend(self, size: int) -> bool:
        return size <= self._memory.size and not (self._loan and self._loan())

    def lend(self, size: int) -> Memory:
        loan = _Loan()
        self._loan = weakref.ref(loan)
        return self._memory.slice(0, size).holding(loan)


_kept: list[_Block] = []
os.register_at_fork(after_in_child=_kept.clear)


@contextmanager
def borrow(gpu: cuda.Gpu, size: int) -> Iterator[Memory]:
    """Lend memory with undefined contents, which is pinned within the `with` if the driver agrees.

    The memory stays valid for as long as it is referenced. A forked child sees zeros in it.
    """
    block = _take()
    if block and not block.can_lend(size):
        block.unpin()
        block = None
    is_new, keep = block is None, False
    block = block or _Block(gpu, size)
    try:
        pinned = block.pin() if is_new else True
        yield block.lend(size)
        keep = pinned  # after an error, a copy may still be queued
    finally:
        if keep:
            _kept.append(block)
            release(keep=1)  # another thread may have kept one meanwhile
        else:
            block.unpin()


def release(keep: int = 0) -> None:
    """Unpin the kept memory."""
    while len(_kept) > keep and (block := _take()):
        block.unpin()


def _take() -> _Block | None:
    try:
        return _kept.pop(0)
    except IndexError:
        return None
