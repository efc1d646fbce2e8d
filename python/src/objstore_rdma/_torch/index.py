"""Where a checkpoint's values are, according to `.metadata` or to safetensors headers."""

from __future__ import annotations

import hashlib
import io
import json
import pickle
import re
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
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
from ..errors import NotFoundError, S3Error
from . import safetensors_header
from .commit import METADATA_FILE
from .folder import Folder
from .tensors import StoredTensor
from .values import PATH_CLASSES

TRUST_HINT = "if you trust this checkpoint, pass weights_only=False to StorageReader"

_SAFETENSORS = ".safetensors"
_WEIGHT_MAP = ".safetensors.index.json"
# HuggingFaceStorageWriter puts "shard-RANK-" before the name.
_NUMBERED_FILE = re.compile(r"(?:shard-\d+-)?(.+)-(\d+)-of-(\d+)\.safetensors")
_HEADER_THREADS = 8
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


def storage_info(file: str, offset: int, length: int, tensor: StoredTensor | None) -> _StorageInfo:
    """Returns a value's entry for `.metadata`, which must use no class of this package."""
    info = _StorageInfo(file, offset, length)
    if tensor is not None:
        setattr(info, _LAYOUT, (tensor.offset - offset, tensor.dtype, tensor.shape))
    return info


@dataclass
class Index:
    """One version of a checkpoint. Ranks that see the same version have the same `digest`."""

    folder: Folder
    metadata: Metadata
    digest: bytes
    versions: dict[str, ObjectInfo] = field(default_factory=dict)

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
        data = client.get_bytes(folder.bucket, folder.prefix + METADATA_FILE)
    except NotFoundError as error:
        if error.code == "NoSuchBucket":  # Callers take NotFoundError to mean "start from scratch".
            raise S3Error(
                f"the bucket of {folder} does not exist; check its name, or create it",
                error.status,
                error.code,
            ) from error
        return _index_safetensors(client, folder)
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


def _index_safetensors(client: Client, folder: Folder) -> Index:
    files, weight_map = _find_safetensors(client, folder)
    with ThreadPoolExecutor(_HEADER_THREADS) as pool:
        headers = list(pool.map(lambda f: safetensors_header.read(client, folder.bucket, f), files))

    extents: dict[MetadataIndex, Extent] = {}
    shards: dict[str, dict[torch.Size, StoredTensor]] = {}
    for file, header in zip(files, headers, strict=True):
        for name, offsets in _shard_offsets(header, file.key):
            if weight_map and weight_map.get(name) != file.key:
                continue
            entry = header.tensors[name]
            tensor = safetensors_header.stored_tensor(name, entry)
            index = MetadataIndex(name, offsets)
            if index in extents and entry.start == entry.end:
                continue  # The empty shards of a short tensor have the same offsets.
            if index in extents:
                raise ValueError(
                    f"tensor {name!r} is in both {extents[index].key} and {file.key}; "
                    f"give the path of one file, or of a {_WEIGHT_MAP} file"
                )
            extents[index] = Extent(file.key, entry.start, entry.end - entry.start, tensor)
            shards.setdefault(name, {})[offsets] = tensor
    if missing := weight_map.keys() - shards.keys():
        name = min(missing)
        raise ValueError(f"{weight_map[name]} lacks {name!r}, which the weight_map places there")
    metadata = Metadata(
        {name: _join_shards(name, parts) for name, parts in shards.items()},
        planner_data={name: (name,) for name in shards},
        storage_data=extents,
    )
    identity = json.dumps([weight_map, [(file.key, file.etag) for file in files]])
    digest = hashlib.sha256(identity.encode()).digest()
    return Index(folder, metadata, digest, {file.key: file for file in files})


class _Model(NamedTuple):
    """Safetensors files and, if they have an index, the object key for each tensor name."""

    files: list[ObjectInfo]
    weight_map: Mapping[str, str]


def _find_safetensors(client: Client, folder: Folder) -> _Model:
    """Returns the files meant by the path of a file, a Hugging Face weight map, or a folder."""
    path = folder.prefix.removesuffix("/")
    if path.endswith(_SAFETENSORS):
        return _Model([client.head(folder.bucket, path)], {})
    if path.endswith(_WEIGHT_MAP):
        return _read_weight_map(client, folder.bucket, path)
    children = [
        info
        for info in client.list_objects(folder.bucket, folder.prefix)
        if "/" not in info.key.removeprefix(folder.prefix)
    ]
    if any(info.key.endswith(".distcp") for info in children):
        raise _incomplete(folder, f"it has .distcp files, but no {METADATA_FILE}")
    files = [info for info in children if info.key.endswith(_SAFETENSORS)]
    maps = [info.key for info in children if info.key.endswith(_WEIGHT_MAP)]
    if len(maps) > 1:
        raise ValueError(f"{folder} holds several models; give the path of one of {maps}")
    if not maps:
        _check_complete(folder, files)
        return _Model(files, {})
    model = _read_weight_map(client, folder.bucket, maps[0])
    single = maps[0].removesuffix(_WEIGHT_MAP) + _SAFETENSORS
    if single in {file.key for file in files} - {file.key for file in model.files}:
        raise ValueError(f"{folder} holds several models; give the path of {single} or {maps[0]}")
    return model


def _check_complete(folder: Folder, files: list[ObjectInfo]) -> None:
    if not files:
        raise _incomplete(folder, f"it has neither {METADATA_FILE} nor {_SAFETENSORS} files")
    series: dict[tuple[str, int], set[int]] = {}
    for file in files:
        if match := _NUMBERED_FILE.fullmatch(file.key.removeprefix(folder.prefix)):
            series.setdefault((match[1], int(match[3])), set()).add(int(match[2]))
    for (name, count), numbers in series.items():
        if len(numbers) < count:
            raise _incomplete(folder, f"it has {len(numbers)} of the {count} files of {name!r}")


def _incomplete(folder: Folder, reason: str) -> NotFoundError:
    return NotFoundError(f"{folder} holds no complete checkpoint: {reason}", 404, "NoSuchKey")


def _read_weight_map(client: Client, bucket: str, key: str) -> _Model:
    match _parse_json(client.get_bytes(bucket, key)):
        case {"weight_map": files} if safetensors_header.is_string_map(files) and files:
            prefix = key[: key.rfind("/") + 1]
            keys = {name: prefix + file for name, file in files.items()}
            return _Model([client.head(bucket, file) for file in sorted(set(keys.values()))], keys)
    raise ValueError(f"s3://{bucket}/{key} has no valid weight_map")


def _shard_offsets(header: safetensors_header.Header, key: str) -> Iterable[tuple[str, torch.Size]]:
    """Yields each tensor's position in the whole. HuggingFaceStorageWriter can store shards."""
    text = header.metadata.get("DCP_SHARDING_INFO")
    if text is None:
        for name, entry in header.tensors.items():
            yield name, torch.Size([0] * len(entry.shape))
        return
    sharding = _parse_json(text)
    for name, entry in header.tensors.items():
        shard = sharding.get(name) if isinstance(sharding, dict) else None
        offsets = shard.get("saved_offsets") if isinstance(shard, dict) else None
        if not safetensors_header.is_size_list(offsets) or len(offsets) != len(entry.shape):
            raise ValueError(f"{key} has no valid DCP_SHARDING_INFO for {name!r}")
        yield name, torch.Size(offsets)


def _parse_json(text: str | bytes) -> object:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None


def _join_shards(name: str, shards: dict[torch.Size, StoredTensor]) -> TensorStorageMetadata:
    chunks = [ChunkStorageMetadata(at, torch.Size(shard.shape)) for at, shard in shards.items()]
    ends = [[at + n for at, n in zip(c.offsets, c.sizes, strict=True)] for c in chunks]
    size = torch.Size([max(column) for column in zip(*ends, strict=True)])
    # PyTorch would silently leave the place of a missing shard unfilled.
    if sum(chunk.sizes.numel() for chunk in chunks) != size.numel():
        raise ValueError(f"the shards of {name!r} do not add up; a file is missing or left over")
    dtype = next(iter(shards.values())).dtype
    return TensorStorageMetadata(TensorProperties(dtype=dtype), size, chunks)
