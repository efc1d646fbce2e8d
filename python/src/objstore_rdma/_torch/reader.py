"""The StorageReader for `torch.distributed.checkpoint`."""

from __future__ import annotations

import dataclasses
import io
import math
import os
import pickle
from collections.abc import Iterable, Iterator

import torch
from torch.distributed.checkpoint import storage
from torch.distributed.checkpoint.default_planner import DefaultLoadPlanner
from torch.distributed.checkpoint.metadata import Metadata, TensorStorageMetadata
from torch.distributed.checkpoint.planner import LoadItemType, LoadPlan, LoadPlanner, ReadItem
from torch.futures import Future

from .. import Client, ObjectInfo
from ..errors import NotFoundError, PreconditionError
from . import archive, values
from .folder import Folder
from .index import TRUST_HINT, Extent, Index, read_index
from .loader import Loader
from .tensors import StoredTensor, check_dense, is_plain

# Non-tensor values and the heads of archives are fetched in groups of about this size.
_GROUP_BYTES = 1 << 20


class StorageReader(storage.StorageReader):
    """Loads the checkpoint under `path`, which is "s3://bucket/prefix", or under `checkpoint_id`.

    The path may hold what StorageWriter or PyTorch's FileSystemWriter wrote, or safetensors files.
    It may also name one `.safetensors` or `.safetensors.index.json` file. Each rank reads only its
    own slices. A load fails if the checkpoint is replaced meanwhile and its files are gone.

    As with `torch.load`, `weights_only=False` permits arbitrary classes, and so lets the checkpoint
    run code. `client` defaults to `Client()`.
    """

    _index: Index

    def __init__(
        self,
        path: str | os.PathLike[str] | None = None,
        client: Client | None = None,
        *,
        weights_only: bool = True,
    ) -> None:
        self._folder = None if path is None else Folder.parse(path)
        self.client = Client() if client is None else client
        self._weights_only = weights_only

    @property
    def checkpoint_id(self) -> str | None:
        return None if self._folder is None else str(self._folder)

    @classmethod
    def validate_checkpoint_id(cls, checkpoint_id: str | os.PathLike[str]) -> bool:
        return Folder.is_valid(checkpoint_id)

    def reset(self, checkpoint_id: str | os.PathLike[str] | None = None) -> None:
        if checkpoint_id is not None:
            self._folder = Folder.parse(checkpoint_id)

    # Given a parameter named "kwargs", PyTorch would retry a failure without collectives.
    def read_metadata(self, *args: object, **options: object) -> Metadata:
        """Describes the checkpoint. Raises NotFoundError if no save to this path has completed."""
        if self._folder is None:
            raise ValueError("pass s3://bucket/prefix to StorageReader, or as checkpoint_id")
        self._index = read_index(self.client, self._folder, weights_only=self._weights_only)
        return self._index.metadata

    def set_up_storage_reader(
        self, metadata: Metadata, is_coordinator: bool, *args: object, **kwargs: object
    ) -> None:
        self._index.metadata = metadata

    def prepare_local_plan(self, plan: LoadPlan) -> LoadPlan:
        return dataclasses.replace(plan, storage_data=self._index.digest)

    def prepare_global_plan(self, plans: list[LoadPlan]) -> list[LoadPlan]:
        if len({plan.storage_data for plan in plans}) > 1:
            raise PreconditionError(
                f"the ranks see different checkpoints: {self._index.folder} was just replaced, "
                "or their paths differ; load again with one path"
            )
        return plans

    def read_data(self, plan: LoadPlan, planner: LoadPlanner) -> Future[None]:
        files: dict[str, list[tuple[ReadItem, Extent]]] = {}
        load_bytes = 0
        for item in plan.items:
            extent = self._index.extent(item.storage_index)
            files.setdefault(extent.key, []).append((item, extent))
            saved = self._index.metadata.state_dict_metadata.get(item.storage_index.fqn)
            if isinstance(saved, TensorStorageMetadata):
                load_bytes += math.prod(item.lengths) * saved.properties.dtype.itemsize
        for key, items in files.items():
            try:
                self._read_file(key, items, planner, load_bytes)
            except NotFoundError as error:
                raise NotFoundError(
                    f"{key} is missing: {self._index.folder} was replaced during this load, "
                    "or was copied or deleted in part",
                    error.status,
                    error.code,
                ) from error
        future: Future[None] = Future()
        future.set_result(None)
        return future

    def _read_file(
        self, key: str, items: list[tuple[ReadItem, Extent]], planner: LoadPlanner, load_bytes: int
    ) -> None:
        bucket = self._index.folder.bucket
        version = self._index.versions.get(key) or self.client.head(bucket, key)
        needed = max(extent.offset + extent.length for _, extent in items)
        if needed > version.size:
            raise ValueError(f"{key} is truncated: it has {version.size} bytes, but needs {needed}")

        loader = Loader(self.client, bucket, version, load_bytes)
        # A planner with its own commit_tensor may hand out temporary tensors, and may expect each
        # back before it resolves the next, as FileSystemReader does it.
        serial = type(planner).commit_tensor is not DefaultLoadPlanner.commit_tensor
        sources = self._locate(version, items)
        for item, extent in items:
            if extent in sources:
                target = _resolve(planner, item)
                # Tensor subclasses need not support the views that the loader takes.
                plain = target
                if not is_plain(target):
                    plain = torch.empty(item.lengths, dtype=sources[extent].dtype, device="cpu")
                loader.add(sources[extent].narrow(item.storage_offsets, item.lengths), plain)
                if serial or plain is not target:
                    loader.flush()
                    planner.commit_tensor(item, target if plain is target else target.copy_(plain))
        loader.flush()

        others = [(item, extent) for item, extent in items if extent not in sources]
        bodies = self._fetch(version, [(extent.offset, extent.length) for _, extent in others])
        for (item, _), body in zip(others, bodies, strict=True):
            self._deserialize(planner, item, io.BytesIO(body))

    def _locate(
        self, version: ObjectInfo, items: list[tuple[ReadItem, Extent]]
    ) -> dict[Extent, StoredTensor]:
        """Finds the elements of the tensors that can be read without `torch.load`."""
        extents = dict.fromkeys(e for item, e in items if item.type == LoadItemType.TENSOR)
        sources = {extent: extent.tensor for extent in extents if extent.tensor is not None}
        unknown = [extent for extent in extents if extent.tensor is None]
        ranges = [(extent.offset, min(extent.length, archive.HEAD_BYTES)) for extent in unknown]
        for extent, head in zip(unknown, self._fetch(version, ranges), strict=True):
            if (tensor := archive.locate(bytes(head), extent.offset, extent.length)) is not None:
                sources[extent] = tensor
        return sources

    def _fetch(self, version: ObjectInfo, ranges: Iterable[tuple[int, int]]) -> Iterator[bytearray]:
        """Yields the bytes at each (offset, length)."""
        pending = list(ranges)[::-1]
        while pending:
            group, size = [], 0
            while pending and size < _GROUP_BYTES:
                offset, length = pending.pop()
                group.append((offset, bytearray(length)))
                size += length
            self.client.get_ranges(self._index.folder.bucket, version.key, group, version=version)
            yield from (body for _, body in group)

    def _deserialize(self, planner: LoadPlanner, item: ReadItem, body: io.BytesIO) -> None:
        if item.type == LoadItemType.BYTE_IO:
            if self._weights_only:
                # The planner unpickles without restriction, so it gets only bytes written here.
                value, body = self._load(item, body, device=None), io.BytesIO()
                torch.save(value, body)
                body.seek(0)
            planner.load_bytes(item, body)
            return
        tensor = self._load(item, body, device="cpu")
        if not isinstance(tensor, torch.Tensor):
            raise ValueError(f"{item.storage_index.fqn!r} was not saved as a tensor")
        for dim, length in enumerate(item.lengths):
            if length != tensor.shape[dim]:
                tensor = tensor.narrow(dim, item.storage_offsets[dim], length)
        planner.commit_tensor(item, _resolve(planner, item).copy_(tensor))

    def _load(self, item: ReadItem, body: io.BytesIO, device: str | None) -> object:
        try:
            if self._weights_only:
                return values.load_restricted(body.getvalue(), device)
            return torch.load(body, map_location=device, weights_only=False)
        except (pickle.UnpicklingError, RuntimeError, EOFError) as error:
            hint = f" ({TRUST_HINT})" if self._weights_only else ""
            raise ValueError(f"cannot load {item.storage_index.fqn!r}{hint}: {error}") from error


def _resolve(planner: LoadPlanner, item: ReadItem) -> torch.Tensor:
    target = planner.resolve_tensor(item).detach()
    check_dense(item.dest_index.fqn, target)
    if target.shape != tuple(item.lengths):
        raise ValueError(
            f"the planner asks for {tuple(item.lengths)} elements of {item.storage_index.fqn!r}, "
            f"but its destination has the shape {tuple(target.shape)}"
        )
    return target
