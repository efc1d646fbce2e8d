"""The copy of a state dict that `async_save` writes while training continues.

PyTorch's default stager fails on a ShardedTensor.

Training stops during the copy, and the upload should not need a second one. So all plain tensors
are copied into one *image*, which already has the layout of a checkpoint file: each has a *slot*
with its whole `torch.save` archive. The copied state's tensors are views of their slots. Planners
thus see an ordinary state dict, and the writer recognizes the tensors by their addresses.
"""

from __future__ import annotations

import copy
import mmap
import weakref
from collections.abc import Hashable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext

import torch
from torch.distributed._shard.sharded_tensor.api import ShardedTensor
from torch.distributed.tensor import DTensor

from .._buffers import pinning
from .._buffers.memory import Memory, start_copies, synchronize_all
from . import archive
from .tensors import beside_captures, is_on_gpu, is_plain, is_transferable

_ALIGNMENT = 64
# Short tensors come last. Many are replicated, such as an optimizer's step counts, and only one
# rank writes each. Between the long ones, they would cut the other ranks' uploads into short runs.
_SHORT_BYTES = 64 << 10
_MAX_PINNED_RATIO = 1.1  # to the tensors' own size; very short ones are mostly framing


class Slot:
    """One tensor's archive of `length` bytes at `start`. Padding follows it, up to `end`."""

    image: Memory
    private: bool  # only async_save has seen its tensors

    def __init__(self, start: int, tensor: torch.Tensor) -> None:
        self.dtype, self.shape = tensor.dtype, tensor.shape
        self._head, self._tail = archive.frame(self.dtype, self.shape)
        self._nbytes = tensor.nbytes
        self.start = start
        self.elements = start + len(self._head)
        self.length = len(self._head) + self._nbytes + len(self._tail)
        self.end = start + self.length + -self.length % _ALIGNMENT

    def memory(self) -> Memory:
        """Returns the place of the elements."""
        return self.image.slice(self.elements, self._nbytes)

    def write_frame(self) -> None:
        view, after = self.image.view, self.elements + self._nbytes
        view[self.start : self.elements] = self._head
        view[after : self.end] = self._tail.ljust(self.end - after, b"\0")
        _slots[self.image.address + self.elements] = self

    def tensor(self) -> torch.Tensor:
        """Returns a new tensor, whose storage is only the elements and keeps the slot alive."""
        flat = torch.frombuffer(self.memory().holding(self).view, dtype=self.dtype)
        return flat.resize_(self.shape)  # A view would hold the storage even after `discard`.


_slots: weakref.WeakValueDictionary[int, Slot] = weakref.WeakValueDictionary()  # by data_ptr


def find_slot(value: object) -> Slot | None:
    """Returns the slot whose archive holds exactly this value."""
    if not (_slots and isinstance(value, torch.Tensor) and is_transferable(value)):
        return None
    slot = _slots.get(value.data_ptr())
    return slot if slot and (slot.dtype, slot.shape) == (value.dtype, value.shape) else None


def snapshot(state: dict[str, object], *, private: bool) -> dict[str, object]:
    """Returns a deep copy with the tensors in host memory.

    Only a `private` copy, which the program never sees, uses the pinned memory.
    """
    tensors = {id(tensor): tensor for tensor in _find_tensors(state)}
    parts = {key: _plain_parts(tensor) for key, tensor in tensors.items()}
    sources = {_identity(part): part for group in parts.values() for part in group if part.numel()}

    def to_host(part: torch.Tensor) -> torch.Tensor:
        if part.numel():
            return slots[_identity(part)].tensor()
        return torch.empty(part.shape, dtype=part.dtype, device="cpu")

    with _filling_image(sources, private=private) as slots:
        copies = {
            key: _rebuild(tensor, [to_host(part) for part in parts[key]])
            for key, tensor in tensors.items()
        }
    return copy.deepcopy(state, copies)


def discard(state: Mapping[str, object]) -> None:
    """Empties the tensors of a private snapshot, so that the next one can reuse their memory.

    A planner, an exception or PyTorch's thread may hold the state itself for much longer.
    """
    if not _slots:
        return
    with torch.inference_mode():  # The snapshot may have been taken in this mode.
        for tensor in _find_tensors(state):
            for part in _local_tensors(tensor):
                if (slot := find_slot(part)) and slot.private:
                    part.set_()  # type: ignore[call-overload]


@contextmanager
def _filling_image(
    sources: Mapping[Hashable, torch.Tensor], *, private: bool
) -> Iterator[dict[Hashable, Slot]]:
    """Copies the tensors. The GPUs work during the block, and each is awaited once at its end."""
    slots, size = {}, 0
    for key in sorted(sources, key=lambda key: sources[key].nbytes < _SHORT_BYTES):
        slots[key] = Slot(size, sources[key])
        size = slots[key].end
    on_gpu = {key: tensor for key, tensor in sources.items() if is_on_gpu(tensor)}
    direct = {key: Memory.of(t, writable=False) for key, t in on_gpu.items() if is_transferable(t)}
    awaited = [direct.get(key) or _first_element(tensor) for key, tensor in on_gpu.items()]

    allocation: AbstractContextManager[Memory]
    limit = _MAX_PINNED_RATIO * sum(tensor.nbytes for tensor in sources.values())
    if private and awaited and awaited[0].near and size + mmap.PAGESIZE <= limit:
        allocation = pinning.borrow(awaited[0].near, size)
    else:
        allocation = nullcontext(Memory.allocate(size))
    with allocation as image:
        for slot in slots.values():
            slot.image, slot.private = image, private
        try:
            start_copies((slots[key].memory(), source) for key, source in direct.items())
            for key, slot in slots.items():
                slot.write_frame()
                if key not in direct:
                    _start_conversion(slot.tensor(), sources[key])
            yield slots
        finally:
            synchronize_all(awaited)


def _start_conversion(target: torch.Tensor, source: torch.Tensor) -> None:
    """Has PyTorch copy a tensor. From an NVIDIA GPU, that may end only with the current stream."""
    # PyTorch resolves a conjugation or negation on the host, and does not wait for the bytes first.
    later = is_on_gpu(source) and not (source.is_conj() or source.is_neg())
    with beside_captures(source):
        target.copy_(source, non_blocking=later)


def _first_element(tensor: torch.Tensor) -> Memory:
    """Returns memory that has the tensor's GPU and stream."""
    storage, offset = tensor.untyped_storage(), tensor.storage_offset()
    return Memory.of(tensor.new_empty(0).set_(storage, offset, (1,), (1,)), writable=False)


def _identity(tensor: torch.Tensor) -> Hashable:
    """Returns a key that is equal for tied weights, which are different objects in a state dict."""
    place = tensor.device, tensor.data_ptr(), tensor.dtype, tensor.shape, tensor.stride()
    return place, tensor.is_conj(), tensor.is_neg()


def _find_tensors(value: object) -> Iterator[torch.Tensor]:
    if isinstance(value, torch.Tensor):
        yield value
    elif isinstance(value, Mapping | list | tuple):
        for child in value.values() if isinstance(value, Mapping) else value:
            yield from _find_tensors(child)


def _local_tensors(tensor: torch.Tensor) -> list[torch.Tensor]:
    if isinstance(tensor, DTensor) and type(tensor) is DTensor:
        return [tensor._local_tensor]
    if type(tensor) is ShardedTensor:
        return [shard.tensor for shard in tensor.local_shards()]
    return [tensor]


def _plain_parts(tensor: torch.Tensor) -> list[torch.Tensor]:
    """Returns this rank's parts of a tensor, or none if PyTorch has to copy it as a whole."""
    parts = [part.detach() for part in _local_tensors(tensor)]
    return parts if all(map(is_plain, parts)) else []


def _rebuild(tensor: torch.Tensor, parts: list[torch.Tensor]) -> torch.Tensor:
    """Returns a tensor like this one, from the copies of its `_plain_parts`."""
    staged: torch.Tensor
    if isinstance(tensor, ShardedTensor):
        return _rebuild_sharded(tensor, parts)
    if not parts:
        with beside_captures(tensor):
            staged = tensor.detach().to("cpu", copy=True)
    elif isinstance(tensor, DTensor):
        staged = DTensor(parts[0], tensor._spec, requires_grad=False)
    else:
        staged = parts[0]
    # A planner may read a tensor's attributes.
    staged.__dict__ = vars(tensor) | vars(staged)
    return staged


def _rebuild_sharded(tensor: ShardedTensor, parts: list[torch.Tensor]) -> torch.Tensor:
    shards, metadata = tensor.local_shards(), tensor.metadata()
    if not parts:
        on_host = all(shard.tensor.is_cpu for shard in shards)
        return copy.deepcopy(tensor) if on_host else tensor.to(device="cpu")
    # The constructors would refuse parts that are pinned, or on another device than the metadata's.
    staged = torch.Tensor._make_wrapper_subclass(
        ShardedTensor, metadata.size, dtype=metadata.tensor_properties.dtype
    )
    copies = [copy.copy(shard) for shard in shards]
    for shard, part in zip(copies, parts, strict=True):
        shard.tensor = part
    staged.__dict__ = vars(tensor) | {"_local_shards": copies, "_init_rrefs": False}
    vars(staged).pop("_sharded_tensor_id", None)  # Or its finalizer would unregister the original.
    return staged
