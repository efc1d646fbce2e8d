"""Where a checkpoint's values are, according to `.metadata` or to safetensors headers."""

from __future__ import annotations

import hashlib
import io
import json
import pickle
from dataclasses import dataclass, field
from typing import NamedTuple

import torch
from torch.distributed.checkpoint.filesystem import _StorageInfo
from torch.distributed.checkpoint.metadata import (
    ChunkStorageMetadata,
    Metadata,
    MetadataIndex,
    TensorProperties,
    TensorStorageMetadata,
)

from .. import Client, ObjectInfo
from ..errors import NotFoundError, S3Error, UnreadableCheckpointError
from . import locate, safetensors_header
from .commit import METADATA_FILE
from .folder import Folder
from .model import Model, read_model
from .reads import Reads
from .tensors import StoredTensor
from .values import PATH_CLASSES

TRUST_HINT = "if you trust this checkpoint, pass weights_only=False to StorageReader"

# An extra attribute of _StorageInfo, which PyTorch ignores. It saves reading the archive's head.
_LAYOUT = "objstore_layout"

_METADATA_GLOBALS = {
    "collections": {"OrderedDict"},
    "pathlib": PATH_CLASSES,
    "pathlib._local": PATH_CLASSES,
    "torch": {"Size"} | {name for name, value in vars(torch).items() if type(value) is torch.dtype},
    "torch.serialization": {"_get_layout"},
    "torch.distributed.checkpoint.filesystem": {"_StorageInfo"},
    "torch.distributed.checkpoint.metadata": {
        "BytesStorageMetadata",
        "ChunkStorageMetadata",
        "Metadata",
        "MetadataIndex",
        "StorageMeta",
        "TensorProperties",
        "TensorStorageMetadata",
        "_MEM_FORMAT_ENCODING",
    },
}


class Extent(NamedTuple):
    """The bytes of one value. `tensor` says where its elements are, if that is known."""

    key: str
    offset: int
    length: int
    tensor: StoredTensor | None


# Where a tensor's elements start within its archive, its dtype and its shape.
Layout = tuple[int, torch.dtype, tuple[int, ...]]


def storage_info(file: str, offset: int, length: int, layout: Layout | None) -> _StorageInfo:
    """Returns a value's entry for `.metadata`, which must use no class of this package."""
    info = _StorageInfo(file, offset, length)
    if layout is not None:
        setattr(info, _LAYOUT, layout)
    return info


@dataclass
class Index:
    """One version of a checkpoint. Ranks that see the same version have the same `digest`."""

    folder: Folder
    metadata: Metadata
    digest: bytes
    versions: dict[str, ObjectInfo] = field(default_factory=dict)
    model: Model | None = None  # if the checkpoint consists of safetensors files

    def extent(self, index: MetadataIndex) -> Extent:
        info = self.metadata.storage_data[index]
        if isinstance(info, Extent):
            return info
        if transforms := getattr(info, "transform_descriptors", None):
            raise ValueError(
                f"{index.fqn!r} was saved with the extensions {transforms}; "
                "download the checkpoint and load it with FileSystemReader"
            )
        tensor = None
        if layout := getattr(info, _LAYOUT, None):
            start, dtype, shape = layout
            tensor = StoredTensor.contiguous(info.offset + start, dtype, shape)
        return Extent(self.folder.prefix + info.relative_path, info.offset, info.length, tensor)


def read_index(client: Client, folder: Folder, *, weights_only: bool) -> Index:
    try:
        return locate.find(client, folder, lambda spelling: _read(client, spelling, weights_only))
    except NotFoundError as error:
        if error.code == "NoSuchKey":
            raise
        # Callers take NotFoundError to mean "start from scratch".
        if error.code == "NoSuchBucket":
            text = f"the bucket of {folder} does not exist; check its name, or create it"
        else:
            text = f"cannot tell whether {folder} exists; check the endpoint and any proxy: {error}"
        raise S3Error(text, error.status, error.code) from error


def _read(client: Client, folder: Folder, weights_only: bool) -> tuple[Index, str]:
    key = folder.prefix + METADATA_FILE
    if (data := _get_if_present(client, folder.bucket, key)) is None:
        try:
            with Reads(client, folder.bucket) as reads:
                model = read_model(reads, folder, merge=True)
            return _index_safetensors(folder, model), model.first_file.key
        except UnreadableCheckpointError:
            # A save may have committed before the folder was listed.
            if (data := _get_if_present(client, folder.bucket, key)) is None:
                raise
    return _parse_metadata(folder, data, weights_only), key


def _get_if_present(client: Client, bucket: str, key: str) -> bytes | None:
    try:
        return client.get_bytes(bucket, key)
    except NotFoundError as error:
        if error.code != "NoSuchKey":
            raise
    return None


def _parse_metadata(folder: Folder, data: bytes, weights_only: bool) -> Index:
    try:
        metadata = (_MetadataUnpickler if weights_only else pickle.Unpickler)(
            io.BytesIO(data)
        ).load()
    except Exception as error:
        raise ValueError(f"cannot load {folder}{METADATA_FILE}: {error}") from error
    if not isinstance(metadata, Metadata):
        raise ValueError(f"{folder}{METADATA_FILE} does not describe a PyTorch checkpoint")
    return Index(folder, metadata, hashlib.sha256(data).digest())


class _MetadataUnpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> object:
        if name not in _METADATA_GLOBALS.get(module, ()):
            raise pickle.UnpicklingError(f"it uses {module}.{name}; {TRUST_HINT}")
        return super().find_class(module, name)


def _index_safetensors(folder: Folder, model: Model) -> Index:
    extents: dict[MetadataIndex, Extent] = {}
    shards: dict[str, dict[torch.Size, StoredTensor]] = {}
    for name, pieces in model.pieces().items():
        for file, entry, offsets in pieces:
            tensor = safetensors_header.stored_tensor(name, entry)
            extent = Extent(file.key, entry.start, entry.end - entry.start, tensor)
            extents[MetadataIndex(name, offsets)] = extent
            shards.setdefault(name, {})[torch.Size(offsets)] = tensor
    metadata = Metadata(
        {name: _join_shards(name, parts) for name, parts in shards.items()},
        planner_data={name: (name,) for name in shards},
        storage_data=extents,
    )
    identity = json.dumps([model.weight_map, [(file.key, file.etag) for file in model.headers]])
    digest = hashlib.sha256(identity.encode()).digest()
    return Index(folder, metadata, digest, {file.key: file for file in model.headers}, model)


def _join_shards(name: str, shards: dict[torch.Size, StoredTensor]) -> TensorStorageMetadata:
    chunks = [ChunkStorageMetadata(at, torch.Size(shard.shape)) for at, shard in shards.items()]
    ends = [[at + n for at, n in zip(c.offsets, c.sizes, strict=True)] for c in chunks]
    size = torch.Size([max(column) for column in zip(*ends, strict=True)])
    # PyTorch would silently leave the place of a missing shard unfilled.
    if sum(chunk.sizes.numel() for chunk in chunks) != size.numel():
        raise ValueError(f"the shards of {name!r} do not add up; a file is missing or left over")
    dtype = next(iter(shards.values())).dtype
    return TensorStorageMetadata(TensorProperties(dtype=dtype), size, chunks)
