"""Ranged reads into tensors.

A slice of a stored tensor is a grid of equally long *runs* of bytes: one run if it consists of
whole rows, and one per row if it consists of columns. Only the runs are read. They go straight to
the destination if it has their dtype and order. Otherwise they pass through scratch memory, in
pieces, so that a load never holds a second copy of a large tensor.

Reads are grouped into *windows*, each with its own scratch memory. Several windows are in flight,
while the caller's thread converts the oldest. Windows finish in order, and only the caller's thread
calls PyTorch, whose streams and modes belong to a thread.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

import torch

from .. import ObjectInfo
from .._buffers.memory import Memory
from .._threads.job import Ticket
from .._transfer.read_plan import WIDE, Range
from .reads import Reads
from .tensors import Spans, StoredTensor, is_transferable, row_major_strides

# Asking for one more range puts more bytes on the wire than reading across a gap of this size.
_MAX_GAP_BYTES = 128
# The Python objects that describe one range, here and in the client.
_RANGE_BYTES = 512
_WINDOWS = 8
_WINDOW_BYTES = WIDE.scratch_bytes  # so its short ranges are one request
_SCRATCH_ALIGNMENT = 64


@dataclass
class _Window:
    ranges: dict[ObjectInfo, list[Range]] = field(default_factory=dict)
    copies: list[tuple[torch.Tensor, torch.Tensor]] = field(default_factory=list)
    scratch: torch.Tensor | None = None
    used: int = 0

    @property
    def held_bytes(self) -> int:
        return self.used if self.scratch is None else _WINDOW_BYTES


class Loader:
    """Fills tensors from objects. They are complete after `flush`."""

    def __init__(self, reads: Reads, load_bytes: int) -> None:
        """`load_bytes` is the size of the whole load, of which scratch memory takes up to 1/32."""
        self._reads = reads
        self._max_held_bytes = max(load_bytes // 32, 2 * _WINDOW_BYTES)
        self._open = _Window()
        self._started: deque[tuple[_Window, Ticket]] = deque()
        self._finished = 0
        self._spare: list[torch.Tensor] = []
        self._targets = Spans()

    def add(self, file: ObjectInfo, source: StoredTensor, target: torch.Tensor) -> None:
        """Queues a read into a detached tensor of the same shape. The last tied target wins."""
        if target.numel():
            # Transfers land in any order, but copies from scratch memory follow all earlier writes.
            self._add(file, source, target, direct=not self._targets.overlaps(target))
            self._targets.add(target)

    def flush(self) -> None:
        self._finish(self._start())
        self._targets = Spans()

    def stream(
        self, sources: Iterable[tuple[ObjectInfo, StoredTensor]], limit: int, device: torch.device
    ) -> Iterator[torch.Tensor]:
        """Yields a new tensor for each source, and reads `limit` bytes or one tensor ahead."""
        group_bytes = max(limit // (_WINDOWS - 1), min(limit // 4, _WINDOW_BYTES))
        groups = deque(_group(sources, group_bytes))
        ahead: deque[tuple[torch.Tensor, int]] = deque()
        ahead_bytes = 0

        def read_ahead() -> None:
            nonlocal ahead_bytes
            while groups and (not ahead or ahead_bytes + groups[0][0] <= limit):
                size, group = groups.popleft()
                tensors = [torch.empty(s.shape, dtype=s.dtype, device=device) for _, s in group]
                for (file, source), tensor in zip(group, tensors, strict=True):
                    if tensor.numel():
                        self._add(file, source, tensor, direct=True)
                windows = self._start()
                ahead.extend((tensor, windows) for tensor in tensors)
                ahead_bytes += size

        def take() -> torch.Tensor:
            nonlocal ahead_bytes
            self._reads.check_process()
            tensor, windows = ahead.popleft()
            self._finish(windows)
            ahead_bytes -= tensor.nbytes
            read_ahead()
            return tensor

        read_ahead()
        while ahead:
            yield take()  # No variable here may keep a tensor that the caller drops.

    def _start(self) -> int:
        """Starts the open window, and returns how many have been started."""
        if self._open.ranges:
            self._started.append((self._open, self._reads.start(self._open.ranges)))
            self._open = _Window()
        count = self._finished + len(self._started)
        while not self._has_room():
            self._finish(self._finished + 1)
        return count

    def _has_room(self) -> bool:
        """Reports whether another window may be filled."""
        held = sum(window.held_bytes for window, _ in self._started)
        return len(self._started) < _WINDOWS and held + _WINDOW_BYTES <= self._max_held_bytes

    def _finish(self, count: int) -> None:
        """Completes the first `count` windows."""
        while self._finished < count:
            window, ticket = self._started.popleft()
            self._reads.finish(ticket)
            for target, values in window.copies:
                target.copy_(values)
            if window.scratch is not None:
                self._spare.append(window.scratch)
            self._finished += 1

    def _add(
        self, file: ObjectInfo, source: StoredTensor, target: torch.Tensor, *, direct: bool
    ) -> None:
        order = sorted(range(target.dim()), key=lambda dim: -source.strides[dim])
        if order != sorted(order):
            target = target.permute(order)
            source = source._replace(
                shape=tuple(source.shape[dim] for dim in order),
                strides=tuple(source.strides[dim] for dim in order),
            )
        grid, run_length, dense = _find_runs(source)
        runs, run_bytes = math.prod(grid), run_length * source.dtype.itemsize
        in_place = direct and dense and target.dtype == source.dtype and is_transferable(target)
        copies = (not in_place) + (run_bytes < WIDE.small_bytes)
        cost = runs * (_RANGE_BYTES + copies * run_bytes)
        if cost > _WINDOW_BYTES:
            for half in _halves(source, target):
                self._add(file, *half, direct=direct)
            return
        if self._open.used + cost > _WINDOW_BYTES:
            self._start()

        window = self._open
        if in_place:
            memory = Memory.of(target, writable=True)
            # Autograd must notice this write as it notices copy_.
            torch.autograd.graph.increment_version(target)
        else:
            if window.scratch is None:
                window.scratch = self._take_scratch()
            scratch = window.scratch[window.used : window.used + runs * run_bytes]
            memory = Memory.of(scratch, writable=True)
            strides = row_major_strides((*grid, run_length))[:-1] + source.strides[len(grid) :]
            values = scratch.view(source.dtype).as_strided(source.shape, strides)
            window.copies.append((target, values))
        window.used += cost + -cost % _SCRATCH_ALIGNMENT

        offsets = [source.offset]
        for dim, size in enumerate(grid):
            step = source.strides[dim] * source.dtype.itemsize
            offsets = [offset + i * step for offset in offsets for i in range(size)]
        window.ranges.setdefault(file, []).extend(
            (offset, memory.slice(i * run_bytes, run_bytes)) for i, offset in enumerate(offsets)
        )

    def _take_scratch(self) -> torch.Tensor:
        if self._spare:
            return self._spare.pop()
        return torch.empty(_WINDOW_BYTES, dtype=torch.uint8, device="cpu")


def _group(
    sources: Iterable[tuple[ObjectInfo, StoredTensor]], limit: int
) -> Iterator[tuple[int, list[tuple[ObjectInfo, StoredTensor]]]]:
    """Yields groups with their sizes. Only a single tensor may exceed `limit` bytes."""
    group: list[tuple[ObjectInfo, StoredTensor]] = []
    size = 0
    for file, source in sources:
        if group and size + source.nbytes > limit:
            yield size, group
            size, group = 0, []
        group.append((file, source))
        size += source.nbytes
    if group:
        yield size, group


def _halves(
    source: StoredTensor, target: torch.Tensor
) -> Iterator[tuple[StoredTensor, torch.Tensor]]:
    dim = next(dim for dim, size in enumerate(source.shape) if size > 1)
    starts = [0] * target.dim()
    for half in target.chunk(2, dim):
        yield source.narrow(starts, half.shape), half
        starts[dim] += half.shape[dim]


def _find_runs(source: StoredTensor) -> tuple[tuple[int, ...], int, bool]:
    """Returns the grid's shape, the elements in a run, and whether each is used exactly once."""
    length, dense = 1, True
    for dim in reversed(range(len(source.shape))):
        if source.shape[dim] == 1:
            continue
        gap = source.strides[dim] - length
        if gap * source.dtype.itemsize > _MAX_GAP_BYTES:
            return source.shape[: dim + 1], length, dense
        length += (source.shape[dim] - 1) * source.strides[dim]
        dense = dense and gap == 0
    return (), length, dense
