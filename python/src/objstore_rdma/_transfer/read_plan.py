"""Turns ranges of objects into requests.

A request costs the interpreter as much time as a port needs for tens of MiB, and threads cannot
hide that. So short ranges share a request, which fills a *window* of host memory, and are copied
from there. Only long ranges are read in place. A range that does not fit continues in the next
window, so every window but the last is full.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from operator import itemgetter
from typing import Generic, NamedTuple, TypeVar

from .._buffers.memory import Memory
from .._config import LOAD_BYTES, SHORT_BYTES
from .batch import MAX_ENTRIES

Range = tuple[int, Memory]  # an offset in the object, and the memory to fill from there
Source = TypeVar("Source")

_WINDOWS = 8  # A port needs this many requests in flight.
_SMALL_LOAD_WINDOW_BYTES = 16 << 20
_MIN_WINDOW_BYTES = 1 << 20
_BYTES_PER_GAP_BYTE = 32
_MAX_GAP_BYTES = 4 << 10


class Limits(NamedTuple):
    """Ranges below `short_bytes` share windows, of which `held_bytes` may be in flight."""

    short_bytes: int
    window_bytes: int
    held_bytes: int

    @classmethod
    def of(cls, load_bytes: int, lockable_bytes: int | None) -> Limits:
        """Return limits whose windows take at most half of a load, and of the memlock limit."""
        held = max(min(load_bytes // 2, LOAD_BYTES), 2 * _SMALL_LOAD_WINDOW_BYTES)
        window = max(min(load_bytes, LOAD_BYTES) // _WINDOWS, _SMALL_LOAD_WINDOW_BYTES)
        if lockable_bytes is not None:
            held = min(held, lockable_bytes // 2)
            window = max(min(window, lockable_bytes // _WINDOWS), _MIN_WINDOW_BYTES)
        window = 1 << window.bit_length() - 1  # Staging blocks have these sizes.
        return cls(max(window * 5 // 8, SHORT_BYTES), window, held)


# For registered destinations, and for stores that read a window's runs one after another.
NARROW = Limits(256 << 10, 2 << 20, LOAD_BYTES)


class Run(NamedTuple):
    """Consecutive bytes of an object, and their position in a window."""

    offset: int
    length: int
    at: int


class Window(Generic[Source]):
    """The bytes that one request reads. If they have only one destination, they go straight there.

    Adjacent ranges form one run. With `read_gaps`, so do small ranges with a short gap, such as
    the header between two tensors: the nodes serve one long run much more cheaply than many short
    ones. A run's gaps add at most 1/32 to its wanted bytes.
    """

    def __init__(self, limits: Limits, *, read_gaps: bool = False) -> None:
        self.limits = limits
        self.runs: dict[Source, list[Run]] = {}
        self.places: list[tuple[Memory, int]] = []  # each destination, and its position
        self.size = 0
        self._read_gaps = read_gaps
        self._run_count = 0
        self._run_wanted = 0  # the bytes of the last run, without its gaps

    @classmethod
    def of(cls, source: Source, offset: int, memory: Memory) -> Window[Source]:
        """Return a request for one range that is not empty."""
        window = cls(Limits(0, memory.size, LOAD_BYTES))
        window.add(source, offset, memory)
        return window

    def add(self, source: Source, offset: int, memory: Memory) -> int:
        """Append as much of a range as fits, and return its size. Ranges come in sorted order."""
        runs = self.runs.get(source)
        gap = offset - runs[-1].offset - runs[-1].length if runs else -1
        continues = gap == 0 or (gap > 0 and runs and self._may_read_gap(runs[-1], gap, memory))
        at = self.size + (gap if continues else 0)
        size = min(memory.size, self.limits.window_bytes - at)
        if size <= 0 or (not continues and self._run_count == MAX_ENTRIES):
            return 0
        if runs and continues:
            start, length, run_at = runs[-1]
            runs[-1] = Run(start, length + gap + size, run_at)
            self._run_wanted += size
        else:
            self.runs.setdefault(source, []).append(Run(offset, size, at))
            self._run_count += 1
            self._run_wanted = size
        self.places.append((memory if size == memory.size else memory.slice(0, size), at))
        self.size = at + size
        return size

    def _may_read_gap(self, run: Run, gap: int, memory: Memory) -> bool:
        size = min(memory.size, self.limits.window_bytes - self.size - gap)
        return (
            self._read_gaps
            and gap <= _MAX_GAP_BYTES
            and max(memory.size, self.places[-1][0].size) < SHORT_BYTES
            and (run.length + gap - self._run_wanted) * _BYTES_PER_GAP_BYTE
            <= self._run_wanted + size
        )


def plan_reads(
    ranges: Mapping[Source, Sequence[Range]], part_size: int, limits: Limits, *, read_gaps: bool
) -> list[Window[Source]]:
    """Return the requests. Long ranges are cut into parts, and a short rest shares a window."""
    limits = limits._replace(window_bytes=min(limits.window_bytes, part_size))
    in_place: list[Window[Source]] = []
    shared: list[Window[Source]] = []
    for source, unsorted in ranges.items():
        for start, memory in sorted(unsorted, key=itemgetter(0)):
            done = 0
            while (left := memory.size - done) > 0:
                rest = memory.slice(done, left) if done else memory
                if left >= limits.short_bytes:
                    part = rest.slice(0, part_size) if left > part_size else rest
                    in_place.append(Window.of(source, start + done, part))
                    done += part.size
                elif shared and (added := shared[-1].add(source, start + done, rest)):
                    done += added
                else:
                    shared.append(Window(limits, read_gaps=read_gaps))
    return in_place + shared
