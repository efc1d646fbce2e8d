"""The copy of a state dict that `async_save` writes while training continues.

PyTorch's own stagers do not copy CPU tensors in 2.5, and its default fails on a ShardedTensor.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping

import torch
from torch.distributed._shard.sharded_tensor.api import ShardedTensor


def snapshot(state: dict[str, object]) -> dict[str, object]:
    """Returns a deep copy with the tensors in host memory."""
    tensors = {id(tensor): tensor for tensor in _find_tensors(state)}
    return copy.deepcopy(state, {key: _copy_to_host(tensor) for key, tensor in tensors.items()})


def _find_tensors(value: object) -> Iterator[torch.Tensor]:
    if isinstance(value, torch.Tensor):
        yield value
    elif isinstance(value, Mapping | list | tuple):
        for child in value.values() if isinstance(value, Mapping) else value:
            yield from _find_tensors(child)


def _copy_to_host(tensor: torch.Tensor) -> torch.Tensor:
    if isinstance(tensor, ShardedTensor):
        on_host = all(shard.tensor.is_cpu for shard in tensor.local_shards())
        return copy.deepcopy(tensor) if on_host else tensor.to(device="cpu")
    staged = tensor.detach().to("cpu", copy=True)
    # A planner may read a tensor's attributes.
    staged.__dict__ = vars(tensor) | vars(staged)
    return staged
