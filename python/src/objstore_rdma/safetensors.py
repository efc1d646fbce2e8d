"""Loads and saves safetensors files, transferring the tensors' own memory.

Each call reads one version of each file, or raises PreconditionError if that version disappears.
A malformed file raises ValueError. The safetensors library itself is not needed.
"""

from __future__ import annotations

import difflib
import os
from collections.abc import Callable, Collection, Generator, Iterable, Mapping
from dataclasses import astuple, dataclass

import torch

from . import Client, ObjectInfo
from ._config import check_bucket, check_integer, check_key
from ._torch import locate, quantization, safetensors_header
from ._torch.folder import Folder
from ._torch.loader import Loader
from ._torch.model import find_model, find_model_at_key
from ._torch.reads import Reads
from ._torch.safetensors_header import Entry, Header, stored_tensor
from ._torch.tensors import allocate, is_plain, row_major_bytes, tied_names

__all__ = [
    "Entry",
    "Header",
    "LoadResult",
    "iter_weights",
    "load_file",
    "load_into",
    "read_header",
    "save_file",
]

# Neighbouring tensors share an allocation up to this size, so that one range fills them all.
_SHARED_BYTES = 64 << 20
# A program may keep only small tensors, such as biases. Those must not keep the large ones alive.
_SHARED_PER_BYTE = 64
_MIN_SHARED_BYTES = 64 << 10
# Kernels may rely on the alignment that PyTorch's allocators provide.
_ALIGNMENT = 256


@dataclass(frozen=True, eq=False)
class LoadResult(ObjectInfo):
    """The version of the file, or of a model's first, and the tensors that were not asked for."""

    unread: tuple[str, ...] = ()

    def __eq__(self, other: object) -> bool:
        """Compares the versions, so that a result equals what `head` returns."""
        return isinstance(other, ObjectInfo) and astuple(self)[:4] == astuple(other)[:4]

    __hash__ = ObjectInfo.__hash__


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
    return safetensors_header.read(
        client, bucket, *safetensors_header.read_start(client, bucket, key)
    )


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

    In host memory, neighbouring tensors may share an allocation that is freed with the last. It
    has at most 64 MiB, and at most 64 KiB or 64 times the size of the smallest. Their storages
    cannot be resized; clone() a tensor first if that is needed.
    """
    device = torch.device(device)
    version, first = safetensors_header.read_start(client, bucket, key)
    header = safetensors_header.read(client, bucket, version, first)
    sources = {n: stored_tensor(n, header.tensors[n]) for n in _select(header.tensors, names, key)}
    if device.type == "cuda" and torch.version.hip is None:
        # CUDA's caching allocator ignores record_stream for a slice of a storage, and could reuse
        # memory that another stream still reads. So each tensor is an allocation.
        tensors = dict(zip(sources, allocate(sources.values(), device), strict=True))
        ranges = [(sources[name].offset, tensor) for name, tensor in tensors.items()]
        client.get_ranges(bucket, key, ranges, version=version, progress=progress)
        return tensors

    tensors, ranges = {}, []
    for group in _neighbours(header, sources):
        start, end = header.tensors[group[0]].start, header.tensors[group[-1]].end
        block = torch.empty(end - start, dtype=torch.uint8, device="cpu")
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
) -> LoadResult:
    """Fills existing tensors, such as `model.state_dict()`. The result names those left unread.

    `key` is a file, or the folder or index of a Hugging Face model. Names, shapes and types are
    checked before any tensor changes. Types are converted as by `copy_`, except that of a
    quantized tensor whose scale stays unread. Tied tensors need only one stored name, and keep the
    value of their last in `tensors`. After a failed transfer the tensors' contents are undefined.
    """
    targets = _detach(tensors)
    with Reads(client, check_bucket(bucket)) as reads:
        model = find_model_at_key(reads, key if key == "" else check_key(key))
        stored = model.whole_tensors()
        sources = {n: stored_tensor(n, stored[n].entry) for n in targets if n in stored}
        converted = [
            name
            for name, source in sources.items()
            if quantization.may_lose_scale(source.dtype, targets[name].dtype)
        ]
        with locate.files_must_exist():
            if converted:
                quantization.check_scales(converted, model.related_names(reads) - sources.keys())
            _select(stored, targets.keys() - tied_names(targets, sources.keys()), key)
            for name, source in sources.items():
                if source.shape != targets[name].shape:
                    raise ValueError(
                        f"tensor {name!r} has the shape {source.shape} in {key}, "
                        f"but its destination has {tuple(targets[name].shape)}"
                    )
            loader = Loader(reads, sum(targets[name].nbytes for name in sources))
            for name, source in sources.items():
                loader.add(stored[name].file, source, targets[name])
            loader.flush()
    unread = tuple(sorted(model.stored_names() - sources.keys()))
    return LoadResult(**vars(model.first_file), unread=unread)


def iter_weights(
    url: str | os.PathLike[str],
    client: Client | None = None,
    *,
    names: Iterable[str] | None = None,
    device: str | int | torch.device = "cpu",
    read_ahead: int = 1 << 30,
) -> Generator[tuple[str, torch.Tensor], None, None]:
    """Yields (name, tensor) for all weights of a Hugging Face model, or for those in `names`.

    `url` is "s3://bucket/path" of a folder, an index or one file. All headers are checked before
    the first tensor. Tensors come in their stored order and type. Each is a separate allocation
    that is never used again. Up to `read_ahead` bytes, or one larger tensor, are read ahead.

    In a folder, the index's weight map selects the files and tensors. Without an index, the model
    is `model.safetensors`, or else all `.safetensors` files.

    Closing or dropping the iterator ends its transfers. If you keep it in a variable and leave the
    loop, the current read-ahead completes. `client` defaults to `Client()`.
    """
    folder, target = Folder.parse(url), torch.device(device)
    limit = check_integer("read_ahead", read_ahead)

    def generate() -> Generator[tuple[str, torch.Tensor], None, None]:
        # A client of our own closes itself when the last request has dropped it.
        with Reads(Client() if client is None else client, folder.bucket) as reads:
            stored = find_model(reads, folder).whole_tensors()
            selected = _select(stored, names, os.fspath(url))
            sources = [(stored[n].file, stored_tensor(n, stored[n].entry)) for n in selected]
            loader = Loader(reads, min(limit, sum(source.nbytes for _, source in sources)))
            tensors = loader.stream(sources, limit, target)
            with locate.files_must_exist():
                for name in selected:
                    yield name, next(tensors)

    return generate()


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


def _select(stored: Collection[str], names: Iterable[str] | None, path: str) -> list[str]:
    """Returns the wanted names in their stored order, or raises KeyError."""
    if names is None:
        return list(stored)
    wanted = {names} if isinstance(names, str) else set(names)
    if missing := wanted.difference(stored):
        name = min(map(str, missing))
        similar = difflib.get_close_matches(name, stored, n=1)
        hint = f"did you mean {similar[0]!r}?" if similar else "read_header() lists the names"
        if scales := quantization.scale_names(name).intersection(stored):
            hint = f"it has {min(scales)!r}, so the model is probably quantized and packed"
        raise KeyError(f"{path} has no tensor {name!r}; {hint}")
    return [name for name in stored if name in wanted]


def _neighbours(header: Header, names: Iterable[str]) -> list[list[str]]:
    """Groups adjacent tensors that stay aligned in a common allocation."""
    groups: list[list[str]] = []
    start = end = limit = -1
    for name in names:
        entry = header.tensors[name]
        size = entry.end - entry.start
        own_limit = min(max(_SHARED_PER_BYTE * size, _MIN_SHARED_BYTES), _SHARED_BYTES)
        limit = min(limit, own_limit)
        if entry.start != end or (end - start) % _ALIGNMENT or entry.end - start > limit:
            groups.append([])
            start, limit = entry.start, own_limit
        groups[-1].append(name)
        end = entry.end
    return groups
