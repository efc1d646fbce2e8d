"""Ranged reads into tensors.

A slice of a stored tensor is a grid of equally long *runs* of bytes: one run if it consists of
whole rows, and one per row if it consists of columns. Only the runs are read. They go straight to
the destination if it has their dtype and order. Otherwise they pass through scratch memory, in
pieces, so that a load never holds a second copy of a large tensor.
"""

from __future__ import annotations

import bisect
import math

import torch

from .. import Client, ObjectInfo
from .._memory import Memory
from .tensors import StoredTensor, is_transferable, row_major_strides

# Asking for one more range puts more bytes on the wire than reading across a gap of this size.
_MAX_GAP_BYTES = 128
# The Python objects that describe one range, here and in the client.
_RANGE_BYTES = 512
# The client batches shorter ranges through scratch memory of its own.
_SMALL_RUN_BYTES = 256 << 10
_MIN_SCRATCH_BYTES = 1 << 20
_MAX_SCRATCH_BYTES = 256 << 20
_SCRATCH_ALIGNMENT = 64


class Loader:
    """Fills tensors from one version of an object. They are complete after `flush`."""

    def __init__(self, client: Client, bucket: str, version: ObjectInfo, load_bytes: int) -> None:
        """`load_bytes` is the size of the whole load, of which scratch memory takes 1/32."""
        self._client = client
        self._bucket = bucket
        self._version = version
        self._budget = min(max(load_bytes // 32, _MIN_SCRATCH_BYTES), _MAX_SCRATCH_BYTES)
        self._scratch: torch.Tensor | None = None
        self._used = 0
        self._ranges: list[tuple[int, Memory]] = []
        self._copies: list[tuple[torch.Tensor, torch.Tensor]] = []
        # The address ranges of the queued targets, sorted and disjoint.
        self._spans: list[tuple[int, int]] = []

    def add(self, source: StoredTensor, target: torch.Tensor) -> None:
        """Queues a read into a detached tensor of the same shape. The last tied target wins."""
        if target.numel() == 0:
            return
        start, end = _address_range(target)
        before = bisect.bisect_left(self._spans, (end, 0))
        if before and self._spans[before - 1][1] > start:
            self.flush()
        order = sorted(range(target.dim()), key=lambda dim: -source.strides[dim])
        source = source._replace(
            shape=tuple(source.shape[dim] for dim in order),
            strides=tuple(source.strides[dim] for dim in order),
        )
        self._add_in_storage_order(source, target.permute(order))
        bisect.insort(self._spans, (start, end))

    def flush(self) -> None:
        if self._ranges:
            self._ranges.sort(key=lambda pair: pair[0])
            self._client.get_ranges(
                self._bucket, self._version.key, self._ranges, version=self._version
            )
        for target, scratch in self._copies:
            target.copy_(scratch)
        self._ranges, self._copies, self._spans, self._used = [], [], [], 0

    def _add_in_storage_order(self, source: StoredTensor, target: torch.Tensor) -> None:
        grid, run_length, dense = _find_runs(source)
        runs, run_bytes = math.prod(grid), run_length * source.dtype.itemsize
        in_place = dense and target.dtype == source.dtype and is_transferable(target)
        copies = (not in_place) + (run_bytes < _SMALL_RUN_BYTES)
        cost = runs * (_RANGE_BYTES + copies * run_bytes)
        if cost > self._budget:
            self._add_halves(source, target)
            return
        if self._used + cost > self._budget:
            self.flush()

        if in_place:
            memory = Memory.of(target, writable=True)
            # Autograd must notice this write as it notices copy_.
            torch.autograd.graph.increment_version(target)
        else:
            if self._scratch is None:
                self._scratch = torch.empty(self._budget, dtype=torch.uint8, device="cpu")
            scratch = self._scratch[self._used : self._used + runs * run_bytes]
            memory = Memory.of(scratch, writable=True)
            strides = row_major_strides((*grid, run_length))[:-1] + source.strides[len(grid) :]
            values = scratch.view(source.dtype).as_strided(source.shape, strides)
            self._copies.append((target, values))
        self._used += cost + -cost % _SCRATCH_ALIGNMENT

        offsets = [source.offset]
        for dim, size in enumerate(grid):
            step = source.strides[dim] * source.dtype.itemsize
            offsets = [offset + i * step for offset in offsets for i in range(size)]
        for i, offset in enumerate(offsets):
            self._ranges.append((offset, memory.slice(i * run_bytes, run_bytes)))

    def _add_halves(self, source: StoredTensor, target: torch.Tensor) -> None:
        dim = next(dim for dim, size in enumerate(source.shape) if size > 1)
        starts = [0] * target.dim()
        for half in target.chunk(2, dim):
            self._add_in_storage_order(source.narrow(starts, half.shape), half)
            starts[dim] += half.shape[dim]


def _address_range(tensor: torch.Tensor) -> tuple[int, int]:
    last = sum((n - 1) * stride for n, stride in zip(tensor.shape, tensor.stride(), strict=True))
    return tensor.data_ptr(), tensor.data_ptr() + (last + 1) * tensor.itemsize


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
