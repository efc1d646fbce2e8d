"""Decides which bytes of an open file to fetch, and caches those that it fetched early."""

from __future__ import annotations

import io
from collections.abc import Callable
from typing import NamedTuple, Protocol

DIRECT_BYTES = 2 << 20  # from here on, a copy costs about as much as a request
_MIN_BLOCK_BYTES = 128 << 10
_MAX_BLOCK_BYTES = 16 << 20
_ALIGNMENT = 32 << 10  # zip and Parquet readers step backwards from their first read
_GROWTH = 4
_MAX_BLOCKS = 64
_MAX_CACHED_BYTES = 32 << 20


class Fill(Protocol):
    def __call__(self, start: int, /, *views: memoryview) -> None:
        """Fill the views with consecutive bytes of the object."""


def new_bytes(fill: Callable[[int, memoryview], None], start: int, size: int) -> bytes:
    """Return bytes that were filled in place. BytesIO copies no buffer that it alone owns."""
    stream = io.BytesIO(bytes(size))
    fill(start, stream.getbuffer())
    return stream.getvalue()


class Block(NamedTuple):
    start: int
    end: int
    data: bytes


class ReadAhead:
    """A cache for small reads. Large ones go straight to the caller's buffer.

    A checkpoint mixes huge tensors, which a fixed read-ahead would copy, with thousands of tiny
    reads, which must not cost a request each. So read-ahead is earned: each byte of a small read
    adds _GROWTH bytes of credit, a miss just behind a cached block spends it, and a large read
    cancels it. Whatever the pattern, a miss fetches at most the credit or one minimal block,
    besides the requested bytes. Several blocks stay cached, because a zip reader alternates
    between an archive's directory and its members.
    """

    def __init__(self, fill: Fill, size: int, block_size: int) -> None:
        self._fill = fill
        self._size = size
        self._max_block = min(block_size, _MAX_BLOCK_BYTES)
        self._credit = 0
        self._was_small = False  # the last read_into
        self._blocks = [Block(0, 0, b"")]  # the most recently used first

    def read_into(self, start: int, view: memoryview) -> None:
        """Fill the view, which must end within the object."""
        size = len(view)
        first, end, data = self._blocks[0]
        after_small, self._was_small = self._was_small, size < DIRECT_BYTES
        self._credit = self._credit + _GROWTH * size if size < DIRECT_BYTES else 0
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
            self._credit += _GROWTH * size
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

    def _find(self, position: int) -> Block | None:
        for index, block in enumerate(self._blocks):
            if block.start <= position < block.end:
                self._blocks.insert(0, self._blocks.pop(index))
                return block
        return None

    def _fetch(self, position: int, wanted: int) -> Block:
        before = max((b.end for b in self._blocks if b.end <= position), default=0)
        after = min((b.start for b in self._blocks if b.start > position), default=self._size)
        length = min(max(self._credit, _MIN_BLOCK_BYTES), self._max_block)
        if position - before < min(length, DIRECT_BYTES):
            start, self._credit = before, 0
        else:
            start = max(before, position - position % _ALIGNMENT)
            length = min(length, _MIN_BLOCK_BYTES)
        end = min(max(start + length, position + wanted), after)
        return self._keep(Block(start, end, new_bytes(self._fill, start, end - start)))

    def _keep(self, block: Block) -> Block:
        self._blocks = [block, *self._blocks[: _MAX_BLOCKS - 1]]
        while sum(len(b.data) for b in self._blocks) > _MAX_CACHED_BYTES:
            self._blocks.pop()
        return block
