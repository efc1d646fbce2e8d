"""Decides which bytes of an open file to fetch, and caches those that it fetched early."""

from __future__ import annotations

import io
from collections.abc import Callable
from typing import NamedTuple, Protocol

from .._buffers.memory import allocate_bytes

DIRECT_BYTES = 2 << 20  # from here on, a copy costs about as much as a request
_MIN_BLOCK_BYTES = 128 << 10
_MAX_BLOCK_BYTES = 16 << 20
_ALIGNMENT = 32 << 10  # zip and Parquet readers step backwards from their first read
_GROWTH = 4
_MIN_CACHE_BYTES = 32 << 20  # a larger block_size raises it
_ISOLATED_MISSES = 3  # as for a zip archive's end, its directory and a member's header


class Fill(Protocol):
    def __call__(self, start: int, /, *views: memoryview) -> None:
        """Fill the views with consecutive bytes of the object."""


def new_bytes(fill: Callable[[int, memoryview], None], start: int, size: int) -> bytes:
    """Return bytes that were filled in place. BytesIO copies no buffer that it alone owns."""
    stream = io.BytesIO(allocate_bytes(None, size))
    fill(start, stream.getbuffer())
    return stream.getvalue()


class Block(NamedTuple):
    start: int
    end: int
    data: bytes


NO_BLOCK = Block(0, 0, b"")


class ReadAhead:
    """A cache for small reads. Large ones go straight to the caller's buffer.

    A checkpoint mixes huge tensors, which a fixed read-ahead would copy, with thousands of tiny
    reads, which must not cost a request each. So read-ahead is earned: each byte of a small read
    adds _GROWTH bytes of credit, a miss just behind a cached block spends it, and a large read
    cancels it.

    A short skip forwards, as to a tar file's next header, counts as if its bytes were read. It
    earns at most DIRECT_BYTES, which is worth the one request that read-ahead saves there.

    Small reads that jump about, as through an array's rows, earn little credit, although s3fs would
    serve them all from one block. So while each miss lies within the cache's size of the previous
    one, the least block doubles, up to DIRECT_BYTES. A large read or a longer jump resets it.

    Whatever the pattern, a miss fetches at most the credit or that least block, besides the
    requested bytes. Several blocks stay cached, because a zip reader alternates between an
    archive's directory and its members.
    """

    def __init__(self, fill: Fill, size: int, block_size: int) -> None:
        self._fill = fill
        self._size = size
        self._max_block = min(block_size, _MAX_BLOCK_BYTES)
        self._capacity = max(block_size, _MIN_CACHE_BYTES)
        self._credit = 0
        self._last_end = size  # of the last read; the first one skips nothing
        self._misses = 0  # in a row, each near the previous one
        self._last_miss = 0
        self._was_small = False  # the last read_into
        self._blocks = [NO_BLOCK]  # the most recently used first

    def read_into(self, start: int, view: memoryview) -> None:
        """Fill the view, which must end within the object."""
        size = len(view)
        first, end, data = self._blocks[0]
        after_small, self._was_small = self._was_small, size < DIRECT_BYTES
        self._earn(start, size)
        if size >= DIRECT_BYTES:
            self._credit = 0
            self._misses = 0
        if first <= start and start + size <= end:
            view[:] = memoryview(data)[start - first : start - first + size]
            return
        while view:
            block = self._find(start)
            if block is None and size >= DIRECT_BYTES:
                self._read_directly(start, view, prefetch=after_small)
                return
            first, end, data = block or self._fetch(start, len(view))
            count = min(len(view), end - start)
            view[:count] = memoryview(data)[start - first : start - first + count]
            start, view = start + count, view[count:]

    def _read_directly(self, start: int, view: memoryview, *, prefetch: bool) -> None:
        """Where tensors and headers alternate, prefetching the next header saves a round trip."""
        end = start + len(view)
        length = min(_MIN_BLOCK_BYTES, self._max_block, self._size - end)
        if prefetch and length and self._find(end) is None:
            data = new_bytes(lambda _, tail: self._fill(start, view, tail), end, length)
            self._keep(Block(end, end + length, data))
        else:
            self._fill(start, view)

    def read(self, start: int, size: int) -> bytes:
        first, end, data = self._blocks[0]
        if first <= start and start + size <= end:
            self._earn(start, size)
            return data[start - first : start - first + size]
        return new_bytes(self.read_into, start, size)

    def read_line(self, start: int, limit: int) -> bytes:
        pieces: list[bytes] = []
        stop = start + limit
        while start < stop and not (pieces and pieces[-1].endswith(b"\n")):
            first, end, data = self._find(start) or self._fetch(start, 1)
            end = min(end, stop)
            if (newline := data.find(b"\n", start - first, end - first)) >= 0:
                end = first + newline + 1
            pieces.append(self.read(start, end - start))
            start = end
        return b"".join(pieces)

    def _earn(self, start: int, size: int) -> None:
        skipped, self._last_end = start - self._last_end, start + size
        self._credit += _GROWTH * size
        if 0 < skipped < DIRECT_BYTES:
            self._credit += min(_GROWTH * skipped, DIRECT_BYTES)

    def _find(self, position: int) -> Block | None:
        for index, block in enumerate(self._blocks):
            if block.start <= position < block.end:
                self._blocks.insert(0, self._blocks.pop(index))
                return block
        return None

    def _fetch(self, position: int, wanted: int) -> Block:
        before = max((b.end for b in self._blocks if b.end <= position), default=0)
        after = min((b.start for b in self._blocks if b.start > position), default=self._size)
        least = self._count_miss(position)
        length = min(max(self._credit, least), self._max_block)
        if position - before < min(length, DIRECT_BYTES):
            start, self._credit = before, 0
        else:
            length = min(least, self._max_block)
            alignment = length if length > _MIN_BLOCK_BYTES else _ALIGNMENT
            start = max(before, position - position % alignment)
        end = min(max(start + length, position + wanted), after)
        return self._keep(Block(start, end, new_bytes(self._fill, start, end - start)))

    def _count_miss(self, position: int) -> int:
        """Return the least size of the block for this miss."""
        is_near = abs(position - self._last_miss) < self._capacity
        self._misses = self._misses + 1 if is_near else 1
        self._last_miss = position
        doublings = min(max(0, self._misses - _ISOLATED_MISSES), DIRECT_BYTES.bit_length())
        return min(_MIN_BLOCK_BYTES << doublings, DIRECT_BYTES)

    def _keep(self, block: Block) -> Block:
        self._blocks = [block, *self._blocks[: self._capacity // _MIN_BLOCK_BYTES]]
        cached = sum(len(b.data) for b in self._blocks)
        while cached > self._capacity:
            cached -= len(self._blocks.pop().data)
        return block
