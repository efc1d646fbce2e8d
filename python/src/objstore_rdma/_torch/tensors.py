"""The raw bytes of a tensor, in memory and in an object."""

from __future__ import annotations

import bisect
import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence, Set
from contextlib import AbstractContextManager, nullcontext
from typing import NamedTuple

import torch

from .._buffers.cuda import RelaxedCapture
from .._buffers.memory import Memory


class StoredTensor(NamedTuple):
    """A strided view of an object. `offset` counts bytes, and `strides` count elements."""

    offset: int
    dtype: torch.dtype
    shape: tuple[int, ...]
    strides: tuple[int, ...]

    @classmethod
    def contiguous(cls, offset: int, dtype: torch.dtype, shape: Sequence[int]) -> StoredTensor:
        return cls(offset, dtype, tuple(shape), row_major_strides(shape))

    @property
    def nbytes(self) -> int:
        return math.prod(self.shape) * self.dtype.itemsize

    def narrow(self, starts: Sequence[int], lengths: Sequence[int]) -> StoredTensor:
        if self.shape == tuple(lengths) and not any(starts) and len(starts) == len(lengths):
            return self
        offset = self.offset
        for start, length, size, stride in zip(
            starts, lengths, self.shape, self.strides, strict=True
        ):
            if not 0 <= start <= start + length <= size:
                raise ValueError(
                    f"{tuple(lengths)} elements at {tuple(starts)} exceed the stored {self.shape}"
                )
            offset += start * stride * self.dtype.itemsize
        return self._replace(offset=offset, shape=tuple(lengths))


class Spans:
    """The address ranges of some tensors, each from its first byte to its last."""

    def __init__(self) -> None:
        self._bounds: list[int] = []  # start, end, start, end, ... in ascending order

    def add(self, tensor: torch.Tensor) -> bool:
        """Adds a tensor's span, and reports whether it overlaps an earlier one."""
        start, end = _address_range(tensor)
        i, j = self._positions(start, end)
        overlaps = i != j or i % 2 == 1
        i, j = bisect.bisect_left(self._bounds, start), bisect.bisect_right(self._bounds, end)
        self._bounds[i:j] = [bound for bound, at in ((start, i), (end, j)) if at % 2 == 0]
        return overlaps

    def covers(self, tensor: torch.Tensor) -> bool:
        i, j = self._positions(*_address_range(tensor))
        return i == j and i % 2 == 1

    def _positions(self, start: int, end: int) -> tuple[int, int]:
        return bisect.bisect_right(self._bounds, start), bisect.bisect_left(self._bounds, end)


def _address_range(tensor: torch.Tensor) -> tuple[int, int]:
    start = tensor.data_ptr()
    if tensor.is_contiguous():
        return start, start + tensor.nbytes
    last = sum((n - 1) * stride for n, stride in zip(tensor.shape, tensor.stride(), strict=True))
    return start, start + (last + 1) * tensor.itemsize


def tied_names(tensors: Mapping[str, torch.Tensor], filled: Set[str]) -> set[str]:
    """Returns the other names whose every element is written by filling those in `filled`."""

    def view(tensor: torch.Tensor) -> object:
        return tensor.device, tensor.data_ptr(), tensor.dtype, tensor.shape, tensor.stride()

    if tensors.keys() <= filled:
        return set()
    tensors = {name: t for name, t in tensors.items() if t.numel() and t.data_ptr()}
    views = set()
    spans: defaultdict[torch.device, Spans] = defaultdict(Spans)
    for name in tensors.keys() & filled:
        tensor = tensors[name]
        views.add(view(tensor))
        order = sorted(range(tensor.dim()), key=tensor.stride().__getitem__, reverse=True)
        if tensor.permute(order).is_contiguous():  # It leaves no gap in its span.
            spans[tensor.device].add(tensor)
    return {
        name
        for name, tensor in tensors.items()
        if name not in filled and (view(tensor) in views or spans[tensor.device].covers(tensor))
    }


def row_major_strides(shape: Sequence[int]) -> tuple[int, ...]:
    strides, step = [], 1
    for size in reversed(shape):
        strides.append(step)
        step *= size
    return tuple(strides[::-1])


def check_dense(name: str, tensor: torch.Tensor) -> None:
    """Refuses sparse tensors, which a checkpoint load cannot fill in place."""
    if tensor.layout != torch.strided:
        raise ValueError(f"{name!r} has the layout {tensor.layout}; convert it with to_dense()")


def is_plain(tensor: torch.Tensor) -> bool:
    """Reports whether a detached tensor consists only of a dtype, a shape and its elements."""
    return (
        type(tensor) is torch.Tensor
        and tensor.layout == torch.strided
        and not (tensor.is_quantized or tensor.is_nested or tensor.is_meta)
    )


def is_on_gpu(tensor: torch.Tensor) -> bool:
    """Reports whether a tensor is in an NVIDIA GPU. PyTorch calls AMD's "cuda" too."""
    return tensor.is_cuda and torch.version.hip is None


def beside_captures(tensor: torch.Tensor) -> AbstractContextManager[object]:
    """Lets PyTorch copy to or from the tensor while another thread captures a CUDA graph."""
    return RelaxedCapture() if is_on_gpu(tensor) else nullcontext()


def allocate(sources: Iterable[StoredTensor], device: torch.device) -> list[torch.Tensor]:
    """Returns a new tensor for each source, also while another thread captures a CUDA graph."""
    on_gpu = device.type == "cuda" and torch.version.hip is None
    with RelaxedCapture() if on_gpu else nullcontext():
        return [torch.empty(s.shape, dtype=s.dtype, device=device) for s in sources]


def copy_into(target: torch.Tensor, values: torch.Tensor) -> torch.Tensor:
    """Does as `copy_`, also while another thread captures a CUDA graph."""
    with beside_captures(target):
        return target.copy_(values)


def is_transferable(tensor: torch.Tensor) -> bool:
    """Reports whether a client can use a detached tensor's memory as its row-major values."""
    return (
        is_plain(tensor)
        and (tensor.is_cpu or is_on_gpu(tensor))
        and tensor.is_contiguous()
        and not (tensor.is_conj() or tensor.is_neg())
    )


def row_major_bytes(tensor: torch.Tensor, *, copy: bool = False) -> Memory:
    """Returns a plain tensor's own memory, or a copy in host memory if needed or requested."""
    if copy or not is_transferable(tensor):
        with beside_captures(tensor):
            tensor = torch.empty(tensor.shape, dtype=tensor.dtype, device="cpu").copy_(tensor)
    return Memory.of(tensor, writable=False)
