"""Huge pages for destinations that have no pages yet.

Registering a new tensor takes a page fault for every 4 KiB, which is most of a client's CPU time
for a read. Huge pages halve that. They waste nothing, because registration allocates the whole
range anyway. Memory that is in use already would gain nothing, and is left alone.

The advice can split the caller's mapping in three, and a process may have only 65,530 mappings.
So it is given for at most _MAX_RANGES ranges in the life of a process.
"""

from __future__ import annotations

import ctypes
import itertools
import mmap

from .._buffers.memory import Memory

_MIN_BYTES = 6 << 20  # it contains two whole huge pages
_MAX_RANGES = 8192

_libc = ctypes.CDLL(None)
_madvise = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)(
    ("madvise", _libc)
)
_mincore = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_char_p)(
    ("mincore", _libc)
)
_ranges = itertools.count()


def prefer_huge_pages(memory: Memory) -> None:
    """Advise the kernel about host memory that is about to be pinned. It may refuse."""
    if memory.size < _MIN_BYTES or memory.block or _has_page(memory.address + memory.size // 2):
        return
    if next(_ranges) < _MAX_RANGES:
        advise(memory.address, memory.size, mmap.MADV_HUGEPAGE)


def advise(address: int, size: int, advice: int) -> None:
    """Call madvise for the pages around a range, and ignore a failure."""
    offset = address % mmap.PAGESIZE
    _madvise(address - offset, size + offset, advice)


def _has_page(address: int) -> bool:
    state = ctypes.create_string_buffer(1)
    failed = _mincore(address - address % mmap.PAGESIZE, 1, state)
    return bool(failed or state.raw[0] & 1)
