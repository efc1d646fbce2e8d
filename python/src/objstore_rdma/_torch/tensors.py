"""The raw bytes of a tensor, in memory and in an object."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import NamedTuple

import torch

from .._memory import Memory


class StoredTensor(NamedTuple):
    """A strided view of an object. `offset` counts bytes, and `strides` count elements."""

    offset: int
    dtype: torch.dtype
    shape: tuple[int, ...]
    strides: tuple[int, ...]

    @classmethod
    def contiguous(cls, offset: int, dtype: torch.dtype, shape: Sequence[int]) -> StoredTensor:
        return cls(offset, dtype, tuple(shape), row_major_strides(shape))

    def narrow(self, starts: Sequence[int], lengths: Sequence[int]) -> StoredTensor:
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


def row_major_strides(shape: Sequence[int]) -> tuple[int, ...]:
    return tuple(math.prod(shape[dim + 1 :]) for dim in range(len(shape)))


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


def is_transferable(tensor: torch.Tensor) -> bool:
    """Reports whether a client can use a detached tensor's memory as its row-major values."""
    return (
        is_plain(tensor)
        and (tensor.is_cpu or (tensor.is_cuda and torch.version.hip is None))
        and tensor.is_contiguous()
        and not (tensor.is_conj() or tensor.is_neg())
    )


def row_major_bytes(tensor: torch.Tensor, *, copy: bool = False) -> Memory:
    """Returns a plain tensor's own memory, or a copy in host memory if needed or requested."""
    if copy or not is_transferable(tensor):
        tensor = torch.empty(tensor.shape, dtype=tensor.dtype, device="cpu").copy_(tensor)
    return Memory.of(tensor, writable=False)
