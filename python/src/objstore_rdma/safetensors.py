"""Loads and saves safetensors files, transferring the tensors' own memory.

Each call reads one version of a file, or raises PreconditionError if that version disappears. A
malformed file raises ValueError. The safetensors library itself is not needed.
"""

from __future__ import annotations

import difflib
from collections.abc import Callable, Iterable, Mapping

import torch

from . import Client, ObjectInfo
from ._torch import safetensors_header
from ._torch.loader import Loader
from ._torch.safetensors_header import Entry, Header
from ._torch.tensors import StoredTensor, is_plain, row_major_bytes

__all__ = ["Entry", "Header", "load_file", "load_into", "read_header", "save_file"]

# Neighbouring tensors share an allocation up to this size, so that one range fills them all.
_SHARED_BYTES = 32 << 20
# Kernels may rely on the alignment that PyTorch's allocators provide.
_ALIGNMENT = 256


def save_file(
    client: Client,
    bucket: str,
    key: str,
    tensors: Mapping[str, torch.Tensor],
    metadata: Mapping[str, str] | None = None,
    *,
    overwrite: bool = True,
    progress: Callable[[int, int], None] | None = None,
) -> ObjectInfo:
    """Stores tensors as one object, atomically. They must not change during the call.

    Non-contiguous tensors are copied first. Tied weights are stored under each of their names.
    """
    if metadata is not None and not safetensors_header.is_string_map(metadata):
        raise TypeError("metadata must map strings to strings; convert its values with str()")
    # Putting wider types first aligns every tensor to its element size.
    ordered = dict(sorted(_detach(tensors).items(), key=lambda pair: -pair[1].itemsize))
    header = safetensors_header.encode(ordered, metadata)
    pieces = [header, *map(row_major_bytes, ordered.values())]
    return client.put_from(bucket, key, pieces, overwrite=overwrite, progress=progress)


def read_header(client: Client, bucket: str, key: str) -> Header:
    """Returns a file's metadata and its tensors' names, types and shapes."""
    return safetensors_header.read(client, bucket, client.head(bucket, key))


def load_file(
    client: Client,
    bucket: str,
    key: str,
    names: Iterable[str] | None = None,
    device: str | int | torch.device = "cpu",
    *,
    progress: Callable[[int, int], None] | None = None,
) -> dict[str, torch.Tensor]:
    """Returns all tensors, or only those in `names`. An unknown name raises KeyError.

    Neighbouring tensors may share an allocation of up to 32 MiB, which is freed with the last.
    Their storages cannot be resized; clone() a tensor first if that is needed.
    """
    device = torch.device(device)
    direct = device.type == "cuda" and torch.version.hip is None
    version = client.head(bucket, key)
    header = safetensors_header.read(client, bucket, version)
    sources = _select(header, header.tensors if names is None else names, key)

    tensors, ranges = {}, []
    for group in _neighbours(header, sources):
        start, end = header.tensors[group[0]].start, header.tensors[group[-1]].end
        block = torch.empty(end - start, dtype=torch.uint8, device=device if direct else "cpu")
        if end > start:
            ranges.append((start, block))
        for name in group:
            entry, source = header.tensors[name], sources[name]
            if entry.start == entry.end:  # It must not have the address of its neighbour.
                tensors[name] = block.new_empty(source.shape, dtype=source.dtype)
                continue
            # Each tensor gets a storage of its own, or torch.save would write the whole block.
            storage = block.untyped_storage()[entry.start - start : entry.end - start]
            tensor = torch.empty(0, dtype=source.dtype, device=block.device)
            tensors[name] = tensor.set_(storage, 0, source.shape, source.strides)
    if ranges:
        client.get_ranges(bucket, key, ranges, version=version, progress=progress)
    return {name: tensor.to(device) for name, tensor in tensors.items()}


def load_into(
    client: Client, bucket: str, key: str, tensors: Mapping[str, torch.Tensor]
) -> ObjectInfo:
    """Fills existing tensors, such as `model.state_dict()`, and ignores the file's others.

    Names and shapes are checked before any tensor changes. Types are converted as by `copy_`.
    Tied tensors keep the value of their last name.
    After a failed transfer the tensors' contents are undefined.
    """
    targets = _detach(tensors)
    version = client.head(bucket, key)
    sources = _select(safetensors_header.read(client, bucket, version), targets, key)
    for name, source in sources.items():
        if source.shape != targets[name].shape:
            raise ValueError(
                f"tensor {name!r} has the shape {source.shape} in {key}, "
                f"but its destination has {tuple(targets[name].shape)}"
            )
    loader = Loader(client, bucket, version, sum(target.nbytes for target in targets.values()))
    for name, target in targets.items():
        loader.add(sources[name], target)
    loader.flush()
    return version


def _detach(tensors: Mapping[str, torch.Tensor]) -> dict[str, torch.Tensor]:
    """Validates a caller's tensors and detaches them from autograd."""
    if not isinstance(tensors, Mapping):
        raise TypeError("tensors must map names to tensors, as model.state_dict() does")
    detached = {}
    for name, tensor in tensors.items():
        if not isinstance(name, str):
            raise TypeError(f"the tensor name {name!r} must be a string")
        if name == safetensors_header.METADATA_KEY:
            raise ValueError(f"safetensors reserves the name {name!r}; rename the tensor")
        if not isinstance(tensor, torch.Tensor):
            raise TypeError(
                f"{name!r} is of type {type(tensor).__name__}; convert it with torch.as_tensor(), "
                "or use objstore_rdma.checkpoint"
            )
        if tensor.is_meta:
            raise ValueError(f"{name!r} is a meta tensor; allocate it, as model.to_empty() does")
        detached[name] = tensor.detach()
        if not is_plain(detached[name]):
            raise ValueError(
                f"{name!r} is not a plain dense tensor; "
                "convert it with to_dense(), dequantize() or full_tensor()"
            )
    return detached


def _select(header: Header, names: Iterable[str], key: str) -> dict[str, StoredTensor]:
    """Returns the named tensors in the file's order."""
    wanted = {names} if isinstance(names, str) else set(names)
    if missing := wanted - header.tensors.keys():
        name = min(map(str, missing))
        similar = difflib.get_close_matches(name, header.tensors, n=1)
        hint = f"did you mean {similar[0]!r}?" if similar else "read_header() lists the names"
        raise KeyError(f"{key} has no tensor {name!r}; {hint}")
    return {
        name: safetensors_header.stored_tensor(name, entry)
        for name, entry in header.tensors.items()
        if name in wanted
    }


def _neighbours(header: Header, names: Iterable[str]) -> list[list[str]]:
    """Groups adjacent tensors that stay aligned in a common allocation."""
    groups: list[list[str]] = []
    start = end = -1
    for name in names:
        entry = header.tensors[name]
        if entry.start != end or (end - start) % _ALIGNMENT or entry.end - start > _SHARED_BYTES:
            groups.append([])
            start = entry.start
        groups[-1].append(name)
        end = entry.end
    return groups
