"""Cuts an object's sources into the parts of a multipart upload.

A part costs the nodes a commit, and a sync of every shard. Its shards also travel between them by
RDMA only from OBJ_RDMA_MIN_SIZE, which at 8+4 takes a part of 8 MiB. So no part is small, not even
the last. A token names one range, however, and a checkpoint alternates tensors with short headers.
Long runs of one source are therefore sent in place, and everything between them is copied.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from .._buffers.memory import Memory
from .._config import MIN_PART_BYTES
from .multipart import MAX_PARTS

COPIED_PART_BYTES = 32 << 20


def smallest_part(part_size: int) -> int:
    """Return the least size of a part. At half the limit, any larger length can be cut to fit."""
    return max(MIN_PART_BYTES, min(part_size, COPIED_PART_BYTES) // 2)


def even_cut(length: int, smallest: int, limit: int) -> int:
    """Return the size of the first of the fewest equal parts. `smallest` overrides `limit`."""
    return length // max(1, min(-(-length // limit), length // smallest))


def plan_parts(sources: Sequence[Memory], part_size: int) -> list[list[Memory]]:
    """Return each part's pieces. A part with several pieces has to be copied."""
    queue = deque(source for source in sources if source.size)
    rest = sum(source.size for source in queue)
    smallest = max(smallest_part(part_size), -(-rest // MAX_PARTS))
    parts = []
    while rest:
        run = queue[0].size
        if run < rest:
            run = min(run, rest - smallest)  # leave enough for the last part
        if run >= smallest:
            size = even_cut(run, smallest, part_size)
        else:
            size = even_cut(rest, smallest, min(part_size, COPIED_PART_BYTES))
        parts.append(_take(queue, size))
        rest -= size
    return parts or [[]]


def _take(queue: deque[Memory], size: int) -> list[Memory]:
    pieces = []
    while size:
        piece = queue.popleft()
        if piece.size > size:
            queue.appendleft(piece.slice(size, piece.size - size))
            piece = piece.slice(0, size)
        pieces.append(piece)
        size -= piece.size
    return pieces
