"""Ranged reads into tensors.

A slice of a stored tensor is a grid of equally long *runs* of bytes: one run if it consists of
whole rows, and one per row if it consists of columns. Only the runs are read. They go straight to
the destination if it has their dtype and order. Otherwise they pass through scratch memory, in
pieces, so that a load never holds a second copy of a large tensor.

Reads are started in *batches*, each with its own scratch memory. Several batches are in flight,
while the caller's thread converts the oldest. Batches finish in order, and only the caller's thread
calls PyTorch, whose streams and modes belong to a thread.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field

import torch

from .. import ObjectInfo
from .._buffers.memory import Memory
from .._rdma.registry import lockable_bytes
from .._threads.job import Ticket
from .._transfer.read_plan import Limits, Range
from .reads import Reads
from .tensors import (
    Spans,
    StoredTensor,
    allocate,
    beside_captures,
    copy_into,
    is_on_gpu,
    is_transferable,
    row_major_strides,
)

# Asking for one more range puts more bytes on the wire than reading across a gap of this size.
_MAX_GAP_BYTES = 128
# The Python objects that describe one range, here and in the client.
_RANGE_BYTES = 512
_BATCHES = 6
_WINDOWS_PER_BATCH = 7.95  # The rest is for gaps, which would otherwise take a further request.
_MIN_SCRATCH_BYTES = 8 << 20
_MAX_SCRATCH_BYTES = 16 << 20
_SCRATCH_ALIGNMENT = 64


@dataclass
class _Batch:
    ranges: dict[ObjectInfo, list[Range]] = field(default_factory=dict)
    copies: list[tuple[torch.Tensor, torch.Tensor]] = field(default_factory=list)
    scratch: torch.Tensor | None = None
    used: int = 0  # The bytes of scratch memory, and of the ranges' descriptions.
    read_bytes: int = 0

    @property
    def held_bytes(self) -> int:
        return self.used if self.scratch is None else self.scratch.nbytes

    def convert(self) -> None:
        """Copies from scratch memory. The targets are then complete for every stream."""
        queued = {}
        for target, values in self.copies:
            copy_into(target, values)
            if values.is_cuda and target.is_cuda:
                queued[target.device] = target
        for device, target in queued.items():
            with beside_captures(target):
                torch.cuda.current_stream(device).synchronize()

    def add(self, file: ObjectInfo, ranges: list[Range], cost: int) -> None:
        """Adds ranges of equal size."""
        self.ranges.setdefault(file, []).extend(ranges)
        self.used += cost + -cost % _SCRATCH_ALIGNMENT
        self.read_bytes += len(ranges) * ranges[0][1].size


class Loader:
    """Fills tensors from objects. They are complete after `flush`."""

    def __init__(self, reads: Reads, load_bytes: int) -> None:
        """`load_bytes` is the size of the whole load, of which scratch memory takes up to 1/8."""
        self._reads = reads
        self._limits = Limits.of(load_bytes, lockable_bytes())
        self._scratch_bytes = min(max(load_bytes // 16, _MIN_SCRATCH_BYTES), _MAX_SCRATCH_BYTES)
        self._max_held_bytes = max(load_bytes // 8, 2 * self._scratch_bytes)
        self._open = _Batch()
        self._started: deque[tuple[_Batch, Ticket]] = deque()
        self._finished = 0
        self._spare: list[torch.Tensor] = []
        self._targets = Spans()

    def add(self, file: ObjectInfo, source: StoredTensor, target: torch.Tensor) -> None:
        """Queues a read into a detached tensor of the same shape. The last tied target wins."""
        if target.numel():
            # Transfers land in any order, but copies from scratch memory follow all earlier writes.
            self._add(file, source, target, direct=not self._targets.add(target))

    def flush(self) -> None:
        self._finish(self._start())
        self._targets = Spans()

    def stream(
        self, sources: Iterable[tuple[ObjectInfo, StoredTensor]], limit: int, device: torch.device
    ) -> Iterator[torch.Tensor]:
        """Yields a new tensor for each source, and reads `limit` bytes or one tensor ahead."""
        group_bytes = max(limit // (_BATCHES - 1), min(limit // 4, self._limits.window_bytes))
        groups = deque(_group(sources, group_bytes))
        ahead: deque[tuple[torch.Tensor, int]] = deque()
        ahead_bytes = 0

        def read_ahead() -> None:
            nonlocal ahead_bytes
            while groups and (not ahead or ahead_bytes + groups[0][0] <= limit):
                size, group = groups.popleft()
                tensors = allocate((source for _, source in group), device)
                for (file, source), tensor in zip(group, tensors, strict=True):
                    if tensor.numel():
                        self._add(file, source, tensor, direct=True)
                batches = self._start()
                ahead.extend((tensor, batches) for tensor in tensors)
                ahead_bytes += size

        def take() -> torch.Tensor:
            nonlocal ahead_bytes
            self._reads.check_process()
            tensor, batches = ahead.popleft()
            self._finish(batches)
            ahead_bytes -= tensor.nbytes
            read_ahead()
            return tensor

        read_ahead()
        while ahead:
            yield take()  # No variable here may keep a tensor that the caller drops.

    def _start(self) -> int:
        """Starts the open batch, and returns how many have been started."""
        if self._open.ranges:
            self._started.append((self._open, self._reads.start(self._open.ranges, self._limits)))
            self._open = _Batch()
        count = self._finished + len(self._started)
        while not self._has_room():
            self._finish(self._finished + 1)
        return count

    def _has_room(self) -> bool:
        """Reports whether another batch may be filled."""
        held = sum(batch.held_bytes for batch, _ in self._started)
        return len(self._started) < _BATCHES and held + self._scratch_bytes <= self._max_held_bytes

    def _finish(self, count: int) -> None:
        """Completes the first `count` batches."""
        while self._finished < count:
            batch, ticket = self._started.popleft()
            self._reads.finish(ticket)
            batch.convert()
            if batch.scratch is not None:
                self._spare.append(batch.scratch)
            self._finished += 1

    def _add(
        self, file: ObjectInfo, source: StoredTensor, target: torch.Tensor, *, direct: bool
    ) -> None:
        in_place = direct and target.dtype == source.dtype and is_transferable(target)
        if in_place and source.strides == target.stride():  # The usual case is one run.
            batch = self._batch_for(target.nbytes, _RANGE_BYTES)
            batch.add(file, [(source.offset, _writable(target))], _RANGE_BYTES)
        else:
            self._add_grid(file, source, target, direct=direct)

    def _add_grid(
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
        cost = runs * (_RANGE_BYTES + (0 if in_place else run_bytes))
        if cost > self._scratch_bytes:
            for half in _halves(source, target):
                self._add_grid(file, *half, direct=direct)
            return

        batch = self._batch_for(runs * run_bytes, cost)
        if in_place:
            memory = _writable(target)
        else:
            if batch.scratch is None:
                batch.scratch = self._take_scratch(target)
            scratch = batch.scratch[batch.used : batch.used + runs * run_bytes]
            memory = Memory.of(scratch, writable=True)
            strides = row_major_strides((*grid, run_length))[:-1] + source.strides[len(grid) :]
            values = scratch.view(source.dtype).as_strided(source.shape, strides)
            batch.copies.append((target, values))

        offsets = [source.offset]
        for dim, size in enumerate(grid):
            step = source.strides[dim] * source.dtype.itemsize
            offsets = [offset + i * step for offset in offsets for i in range(size)]
        ranges = [(at, memory.slice(i * run_bytes, run_bytes)) for i, at in enumerate(offsets)]
        batch.add(file, ranges, cost)

    def _batch_for(self, size: int, cost: int) -> _Batch:
        """Returns the open batch, having made room to read `size` bytes and to hold `cost`."""
        full = self._open.read_bytes + size > _WINDOWS_PER_BATCH * self._limits.window_bytes
        if full or self._open.used + cost > self._scratch_bytes:
            self._start()
        return self._open

    def _take_scratch(self, target: torch.Tensor) -> torch.Tensor:
        """Prefers the target's GPU. PyTorch would convert host memory on the CPU, and slowly."""
        if self._spare:
            return self._spare.pop()
        if is_on_gpu(target):
            with suppress(torch.OutOfMemoryError), beside_captures(target):
                return torch.empty(self._scratch_bytes, dtype=torch.uint8, device=target.device)
        return torch.empty(self._scratch_bytes, dtype=torch.uint8, device="cpu")


def _writable(target: torch.Tensor) -> Memory:
    """Returns a tensor's memory. Autograd must notice the write as it notices copy_."""
    torch.autograd.graph.increment_version(target)
    return Memory.of(target, writable=True)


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
