"""Turns ranges of an object into requests.

A request costs the interpreter more than a copy of several MiB, and threads cannot hide that. So
short ranges share a request, through scratch memory, and only long ones are read in place.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from .._buffers.memory import Memory
from .._config import SHORT_BYTES
from .batch import MAX_ENTRIES

Range = tuple[int, Memory]  # an offset in the object, and the memory to fill from there

_BYTES_PER_GAP_BYTE = 32


class Grouping(NamedTuple):
    """Ranges below `small_bytes` share requests of up to `scratch_bytes`."""

    small_bytes: int
    scratch_bytes: int


WIDE = Grouping(SHORT_BYTES, 17 << 20)  # 16 MiB of tensors fit, with the loader's overhead
# For registered destinations, and for stores that read a group's ranges one after another.
NARROW = Grouping(256 << 10, 2 << 20)


def plan_reads(ranges: Sequence[Range], part_size: int, grouping: Grouping) -> list[list[Range]]:
    """Return the ranges of each request. Large ranges are cut, and small ones grouped."""
    large: list[list[Range]] = []
    small: list[list[Range]] = []
    room = 0
    for offset, memory in sorted(ranges, key=lambda item: item[0]):
        if memory.size >= grouping.small_bytes:
            large += [
                [(offset + at, memory.slice(at, min(part_size, memory.size - at)))]
                for at in range(0, memory.size, part_size)
            ]
        elif memory.size:
            if memory.size > room or len(small[-1]) == MAX_ENTRIES:
                small.append([])
                room = min(grouping.scratch_bytes, part_size)
            small[-1].append((offset, memory))
            room -= memory.size
    return large + small


class Run(NamedTuple):
    """Consecutive bytes of an object, and their position in scratch memory."""

    offset: int
    length: int
    at: int


class Layout:
    """Places the ranges of one request in scratch memory.

    Adjacent ranges form one run. With `read_gaps`, so do those with a short gap, such as the
    header between two tensors: the nodes serve one long run much more cheaply than many short
    ones. A run's gaps add at most 1/32 to its wanted bytes.
    """

    def __init__(self, *, read_gaps: bool) -> None:
        self.size = 0
        self._read_gaps = read_gaps
        self._places: list[tuple[Memory, int]] = []

    def add(self, group: Sequence[Range]) -> list[Run]:
        """Append sorted ranges of one object, and return the runs that fill them."""
        runs: list[Run] = []
        wanted = 0  # of the last run
        for offset, memory in group:
            if runs and self._continues(runs[-1], wanted, offset, memory.size):
                start, _, at = runs.pop()
            else:
                start, at, wanted = offset, self.size, 0
            runs.append(Run(start, offset + memory.size - start, at))
            self._places.append((memory, at + offset - start))
            self.size = at + runs[-1].length
            wanted += memory.size
        return runs

    def _continues(self, run: Run, wanted: int, offset: int, size: int) -> bool:
        allowed = (wanted + size) // _BYTES_PER_GAP_BYTE if self._read_gaps else 0
        return run.offset + run.length <= offset <= run.offset + wanted + allowed

    @property
    def first_target(self) -> Memory:
        return self._places[0][0]

    def copies(self, scratch: Memory) -> list[tuple[Memory, Memory]]:
        """Return each destination with its part of the scratch memory."""
        return [(target, scratch.slice(at, target.size)) for target, at in self._places]
