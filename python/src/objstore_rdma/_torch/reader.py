"""The StorageReader for `torch.distributed.checkpoint`."""

from __future__ import annotations

import dataclasses
import io
import os
import pickle
from collections.abc import Iterable
from functools import cached_property
from typing import NamedTuple

import torch
from torch.distributed.checkpoint import storage
from torch.distributed.checkpoint.default_planner import DefaultLoadPlanner
from torch.distributed.checkpoint.metadata import Metadata, TensorStorageMetadata
from torch.distributed.checkpoint.planner import LoadItemType, LoadPlan, LoadPlanner, ReadItem
from torch.futures import Future

from .. import Client, ObjectInfo
from ..errors import PreconditionError
from . import archive, locate, quantization, values
from .folder import Folder
from .index import TRUST_HINT, Extent, Index, read_index
from .loader import Loader
from .reads import Reads
from .tensors import StoredTensor, check_dense, copy_into, is_plain

# For a planner that takes one tensor at a time, those up to the first size are read ahead.
_MAX_COPIED_BYTES = 8 << 20
_READ_AHEAD_BYTES = 64 << 20


class _Read(NamedTuple):
    item: ReadItem
    file: ObjectInfo
    extent: Extent


class _TensorRead(NamedTuple):
    item: ReadItem
    file: ObjectInfo
    source: StoredTensor


class StorageReader(storage.StorageReader):
    """Loads the checkpoint under `path`, which is "s3://bucket/prefix", or under `checkpoint_id`.

    The path may hold what StorageWriter or PyTorch's FileSystemWriter wrote, or safetensors files.
    It may also name one `.safetensors` or `.safetensors.index.json` file. Each rank reads only its
    own slices. A load fails if the checkpoint is replaced meanwhile and its files are gone.

    As with `torch.load`, `weights_only=False` permits arbitrary classes, and so lets the checkpoint
    run code. `client` defaults to `Client()`.

    After a load, `unread` has the names of the saved values that no rank read. A load refuses to
    convert a quantized tensor whose scale is among them.
    """

    unread: tuple[str, ...] = ()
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
        """Describes the checkpoint. Raises NotFoundError only if no save there has completed."""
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
        unread = self._unread_by(plans)
        return [dataclasses.replace(plan, storage_data=unread) for plan in plans]

    def read_data(self, plan: LoadPlan, planner: LoadPlanner) -> Future[None]:
        coordinated = isinstance(plan.storage_data, tuple)
        self.unread = plan.storage_data if coordinated else self._unread_by([plan])
        with locate.files_must_exist(), Reads(self.client, self._index.folder.bucket) as reads:
            tensors, others = _find_elements(reads, self._find_files(reads, plan))
            targets = _Targets(reads, planner, self._index, self.unread)
            loader = Loader(reads, sum(read.source.nbytes for read in tensors))
            # A planner with its own commit_tensor may hand out temporary tensors, and may expect
            # each back before it resolves the next, as FileSystemReader does it.
            if type(planner).commit_tensor is DefaultLoadPlanner.commit_tensor:
                tensors = _load_together(loader, targets, tensors)
            _load_in_turn(loader, targets, tensors)
            bodies = reads.fetch((file, at.offset, at.length) for _, file, at in others)
            for read, body in zip(others, bodies, strict=True):
                self._deserialize(targets, read.item, io.BytesIO(body))
        future: Future[None] = Future()
        future.set_result(None)
        return future

    def _unread_by(self, plans: list[LoadPlan]) -> tuple[str, ...]:
        read = {item.storage_index.fqn for plan in plans for item in plan.items}
        saved, model = self._index.metadata.state_dict_metadata, self._index.model
        # A plan need not have an item for an empty tensor.
        empty = {
            n for n, v in saved.items() if isinstance(v, TensorStorageMetadata) and 0 in v.size
        }
        return tuple(sorted((model.stored_names() if model else set(saved)) - read - empty))

    def _find_files(self, reads: Reads, plan: LoadPlan) -> list[_Read]:
        """Returns the plan's items by file, with one version of each file."""
        files: dict[str, list[tuple[ReadItem, Extent]]] = {}
        for item in plan.items:
            extent = self._index.extent(item.storage_index)
            files.setdefault(extent.key, []).append((item, extent))
        unknown = [key for key in files if key not in self._index.versions]
        versions = self._index.versions | {file.key: file for file in reads.versions(unknown)}
        for key, items in files.items():
            size, needed = versions[key].size, max(at.offset + at.length for _, at in items)
            if needed > size:
                raise ValueError(f"{key} is truncated: it has {size} bytes, but needs {needed}")
        return [_Read(item, versions[key], at) for key in files for item, at in files[key]]

    def _deserialize(self, targets: _Targets, item: ReadItem, body: io.BytesIO) -> None:
        if item.type == LoadItemType.BYTE_IO:
            if self._weights_only:
                # The planner unpickles without restriction, so it gets only bytes written here.
                value, body = self._load(item, body, device=None), io.BytesIO()
                torch.save(value, body)
                body.seek(0)
            targets.planner.load_bytes(item, body)
            return
        tensor = self._load(item, body, device="cpu")
        if not isinstance(tensor, torch.Tensor):
            raise ValueError(f"{item.storage_index.fqn!r} was not saved as a tensor")
        for dim, length in enumerate(item.lengths):
            if length != tensor.shape[dim]:
                tensor = tensor.narrow(dim, item.storage_offsets[dim], length)
        (target,) = targets.resolve([(item, tensor.dtype)])
        targets.planner.commit_tensor(item, copy_into(target, tensor))

    def _load(self, item: ReadItem, body: io.BytesIO, device: str | None) -> object:
        try:
            if self._weights_only:
                return values.load_restricted(body.getvalue(), device)
            return torch.load(body, map_location=device, weights_only=False)
        except (pickle.UnpicklingError, RuntimeError, EOFError) as error:
            hint = f" ({TRUST_HINT})" if self._weights_only else ""
            raise ValueError(f"cannot load {item.storage_index.fqn!r}{hint}: {error}") from error


@dataclasses.dataclass
class _Targets:
    """The destinations of one load."""

    reads: Reads
    planner: LoadPlanner
    index: Index
    unread: tuple[str, ...]

    def resolve(self, items: Iterable[tuple[ReadItem, torch.dtype]]) -> list[torch.Tensor]:
        """Returns each item's destination, having checked that it can take the saved type."""
        targets, converted = [], set()
        for item, dtype in items:
            targets.append(_resolve(self.planner, item))
            if quantization.may_lose_scale(dtype, targets[-1].dtype):
                converted.add(item.storage_index.fqn)
        if converted:
            quantization.check_scales(converted, self._possible_scales)
        return targets

    @cached_property
    def _possible_scales(self) -> set[str]:
        related = self.index.model.related_names(self.reads) if self.index.model else set()
        return set(self.unread) | (related - self.index.metadata.state_dict_metadata.keys())


def _find_elements(reads: Reads, plan: list[_Read]) -> tuple[list[_TensorRead], list[_Read]]:
    """Separates the tensors that can be read directly from the values that need `torch.load`."""
    files = {at: file for item, file, at in plan if item.type == LoadItemType.TENSOR}
    sources = {at: at.tensor for at in files}
    unknown = [at for at in files if at.tensor is None]
    heads = reads.fetch(
        (files[at], at.offset, min(at.length, archive.HEAD_BYTES)) for at in unknown
    )
    for at, head in zip(unknown, heads, strict=True):
        sources[at] = archive.locate(bytes(head), at.offset, at.length)
    tensors, others = [], []
    for read in plan:
        if (source := sources.get(read.extent)) is None:
            others.append(read)
        else:
            part = source.narrow(read.item.storage_offsets, read.item.lengths)
            tensors.append(_TensorRead(read.item, read.file, part))
    return tensors, others


def _load_together(loader: Loader, targets: _Targets, plan: list[_TensorRead]) -> list[_TensorRead]:
    """Fills the plain tensors. Returns the rest, which need not support the loader's views."""
    resolved = targets.resolve((read.item, read.source.dtype) for read in plan)
    rest = []
    for read, target in zip(plan, resolved, strict=True):
        if is_plain(target):
            loader.add(read.file, read.source, target)
        else:
            rest.append(read)
    loader.flush()
    return rest


def _load_in_turn(loader: Loader, targets: _Targets, plan: list[_TensorRead]) -> None:
    """Commits each tensor before resolving the next."""
    cpu = torch.device("cpu")
    small = [(file, source) for _, file, source in plan if source.nbytes <= _MAX_COPIED_BYTES]
    ahead = loader.stream(small, _READ_AHEAD_BYTES, cpu)
    for item, file, source in plan:
        (target,) = targets.resolve([(item, source.dtype)])
        if source.nbytes <= _MAX_COPIED_BYTES:
            copy_into(target, next(ahead))
        elif is_plain(target):
            loader.add(file, source, target)
            loader.flush()
        else:
            copy_into(target, next(loader.stream([(file, source)], 0, cpu)))
        targets.planner.commit_tensor(item, target)


def _resolve(planner: LoadPlanner, item: ReadItem) -> torch.Tensor:
    target = planner.resolve_tensor(item).detach()
    check_dense(item.dest_index.fqn, target)
    if target.shape != tuple(item.lengths):
        raise ValueError(
            f"the planner asks for {tuple(item.lengths)} elements of {item.storage_index.fqn!r}, "
            f"but its destination has the shape {tuple(target.shape)}"
        )
    return target
