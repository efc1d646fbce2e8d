"""The StorageWriter for `torch.distributed.checkpoint`.

A checkpoint must load without this package, and its tensors must be raw bytes at known offsets, so
that RDMA can read them in place. The format of PyTorch's FileSystemWriter meets both needs:
`.distcp` files with one `torch.save` archive for each value, and a pickled `.metadata` that locates
them. Because of the pickles, the reader accepts only known classes by default.

PyTorch's safetensors checkpoints are no alternative. They hold only tensors, so they cannot restore
an optimizer's parameter groups. Their reader also takes whichever files are present, so a save has
no commit point.
"""

from __future__ import annotations

import copy
import io
import os
import pickle
import sys
import threading
import uuid
import warnings
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import lru_cache
from itertools import zip_longest
from traceback import walk_stack
from types import FrameType
from typing import NamedTuple, cast

import torch
from torch.distributed.checkpoint import state_dict_saver, storage
from torch.distributed.checkpoint.default_planner import DefaultSavePlanner
from torch.distributed.checkpoint.metadata import Metadata, StorageMeta, TensorStorageMetadata
from torch.distributed.checkpoint.planner import SavePlan, SavePlanner, WriteItem, WriteItemType
from torch.distributed.checkpoint.staging import AsyncStager
from torch.distributed.checkpoint.storage import WriteResult
from torch.futures import Future

from .. import Client
from .._buffers.memory import Memory
from ..errors import PreconditionError
from . import archive, commit, locate, staging, values
from .folder import Folder
from .index import Layout, storage_info
from .tensors import beside_captures, check_dense, is_plain, is_transferable, row_major_bytes

# A file ends with the value that reaches one of these sizes. The first bounds the number of its
# parts, and the second the memory for values that are not sent from the caller's own tensors.
_FILE_BYTES = 2 << 30
_COPIED_BYTES = 160 << 20
_FORMAT_VERSION = "1.0.0"


class _State:
    """The state of one save."""

    requested: Folder | None = None
    folder: Folder
    rank: int
    replaces: str | None


class _Save(threading.local):
    """Finds the state of the current save, of which one writer can serve several.

    Overlapping `async_save` calls run on several threads, and a signal handler saves within another
    save. PyTorch does not say which one is calling, so the depth on the thread's stack does.
    """

    def __init__(self) -> None:
        self._states: defaultdict[int, _State] = defaultdict(_State)

    def current(self) -> _State:
        return self._states[max(1, _count_calls("save"))]

    def __reduce__(self) -> tuple[object, ...]:
        return _Save, ()


class _Frame(NamedTuple):
    """What all archives of one dtype and shape share."""

    head: Memory
    tail: Memory
    length: int  # of the whole archive
    layout: Layout


@lru_cache(maxsize=1024)  # A model repeats a few shapes.
def _frame(dtype: torch.dtype, shape: torch.Size) -> _Frame:
    head, tail = (Memory.of(part, writable=False) for part in archive.frame(dtype, shape))
    length = head.size + shape.numel() * dtype.itemsize + tail.size
    return _Frame(head, tail, length, (head.size, dtype, tuple(shape)))


@lru_cache(maxsize=1024)
def _joined(tail: Memory, head: Memory) -> Memory:
    return Memory.of(bytes(tail.view) + head.view, writable=False)


class _File:
    """The contents of one `.distcp` file."""

    def __init__(self, rank: int) -> None:
        self.name = commit.new_data_file(rank)
        self.pieces: list[Memory] = []
        self.results: list[WriteResult] = []
        self.size = 0
        self.copied = 0  # bytes that are not in the caller's own tensors
        self._tail: Memory | None = None  # of the last tensor

    def locate(self, item: WriteItem, length: int, layout: Layout | None) -> None:
        """Notes that an item starts at the file's present end."""
        info = storage_info(self.name, self.size, length, layout)
        self.results.append(WriteResult(item.index, length, info))

    def add(self, item: WriteItem, value: torch.Tensor | io.BytesIO, *, copy: bool) -> None:
        if isinstance(value, torch.Tensor):
            tensor = value if type(value) is torch.Tensor else value.detach()
            if not copy and is_transferable(tensor):
                self._add_elements(item, tensor, Memory.of(tensor, writable=False))
                return
            check_dense(item.index.fqn, value)
            tensor = value.detach()
            if is_plain(tensor):
                self.copied += self._add_elements(item, tensor, row_major_bytes(tensor, copy=True))
                return
            value = io.BytesIO()
            with beside_captures(tensor):
                torch.save(tensor.cpu(), value)
        data = value.getvalue()
        _warn_if_refused(item.index.fqn, data)
        self.locate(item, len(data), None)
        self.pieces.append(Memory.of(data, writable=False))
        self.size += len(data)
        self.copied += len(data)

    def _add_elements(self, item: WriteItem, tensor: torch.Tensor, elements: Memory) -> int:
        """Adds a tensor's archive, and returns its length."""
        head, tail, length, layout = _frame(tensor.dtype, tensor.shape)
        self.locate(item, length, layout)
        if self.pieces and self.pieces[-1] is self._tail:  # Each piece costs a copy of its own.
            head = _joined(self.pieces.pop(), head)
        self.pieces += head, elements, tail
        self._tail = tail
        self.size += length
        return length


class StorageWriter(storage.StorageWriter, AsyncStager):
    """Saves a checkpoint under `path`, which is "s3://bucket/prefix", or under `checkpoint_id`.

    A save is atomic: until it commits, readers see the previous checkpoint or none. Of concurrent
    saves to one path, the first to finish wins and the others fail. With `overwrite=False`, a save
    fails if the path has a checkpoint. `client` defaults to `Client()`.

    Once a writer has been given a second path, each save needs a `checkpoint_id`. `reset(path)`
    stands in for it only in the same thread's next `dcp.save`.
    """

    _synchronize_after_execute = False

    def __init__(
        self,
        path: str | os.PathLike[str] | None = None,
        client: Client | None = None,
        *,
        overwrite: bool = True,
    ) -> None:
        self._folder = None if path is None else Folder.parse(path)
        self.client = Client() if client is None else client
        self._overwrite = overwrite
        self._save = _Save()

    @property
    def _state(self) -> _State:
        return self._save.current()

    @property
    def checkpoint_id(self) -> str | None:
        folder = self._state.requested or self._folder
        return None if folder is None else str(folder)

    @classmethod
    def validate_checkpoint_id(cls, checkpoint_id: str | os.PathLike[str]) -> bool:
        return Folder.is_valid(checkpoint_id)

    def reset(self, checkpoint_id: str | os.PathLike[str] | None = None) -> None:
        if checkpoint_id is not None:
            self._state.requested = Folder.parse(checkpoint_id)
            if (
                self._folder
                and self._folder.spellings()[0] not in self._state.requested.spellings()
            ):
                self._folder = None  # A save without checkpoint_id could now mean either path.

    def stage(self, state_dict: dict[str, object]) -> dict[str, object]:
        self._state.requested = None  # This save continues on another thread.
        return staging.snapshot(state_dict, private=_count_calls("async_save") > 0)

    def set_up_storage_writer(self, is_coordinator: bool, *args: object, **kwargs: object) -> None:
        folder, self._state.requested = self._state.requested or self._folder, None
        if folder is None:
            raise ValueError(
                "this StorageWriter was given no path, or several; pass s3://bucket/prefix as "
                "checkpoint_id to every save, or create one writer per path"
            )
        if not kwargs.get("use_collectives", True):
            raise ValueError("an atomic save needs all ranks' results; use use_collectives=True")
        rank = kwargs.get("rank")
        self._state.folder = locate.save_folder(self.client, folder)
        self._state.rank = rank if isinstance(rank, int) else 0

    def prepare_local_plan(self, plan: SavePlan) -> SavePlan:
        return plan

    def prepare_global_plan(self, plans: list[SavePlan]) -> list[SavePlan]:
        self._state.replaces = commit.current_etag(self.client, self._state.folder)
        if self._state.replaces is not None and not self._overwrite:
            raise PreconditionError(
                f"{self._state.folder} already has a checkpoint; pass overwrite=True to replace it",
                412,
                "PreconditionFailed",
            )
        # File names stay out of the plans, which a planner may cache and reuse for later saves.
        return plans

    def write_data(self, plan: SavePlan, planner: SavePlanner) -> Future[list[WriteResult]]:
        folder, rank = self._state.folder, self._state.rank
        # A subclass or a wrapper may still want to read the state.
        is_last_reader = type(self) is StorageWriter and _is_in_saver(sys._getframe(1))
        results: list[WriteResult] = []
        try:
            for file in _files(rank, plan.items, planner):
                self.client.put_from(folder.bucket, folder.prefix + file.name, file.pieces)
                results += file.results
                file.pieces.clear()
        finally:
            if is_last_reader and type(planner) is DefaultSavePlanner:
                staging.discard(planner.state_dict)
        future: Future[list[WriteResult]] = Future()
        future.set_result(results)
        return future

    def finish(self, metadata: Metadata, results: list[list[WriteResult]]) -> None:
        folder = self._state.folder
        entries = {result.index: result.storage_data for rank in results for result in rank}
        saved = copy.copy(metadata)  # With plan caching, overlapping saves share `metadata`.
        saved.storage_data = entries
        saved.state_dict_metadata = {
            name: _unpinned(entry) if isinstance(entry, TensorStorageMetadata) else entry
            for name, entry in metadata.state_dict_metadata.items()
        }
        saved.storage_meta = StorageMeta(checkpoint_id=str(folder), save_id=str(uuid.uuid4()))
        saved.version = _FORMAT_VERSION
        files = {entry.relative_path for entry in entries.values()}
        commit.commit(self.client, folder, self._state.replaces, pickle.dumps(saved), files)
        vars(metadata).update(vars(saved))  # dcp.save returns it.


def _is_in_saver(frame: FrameType) -> bool:
    return frame.f_globals is vars(state_dict_saver)


def _count_calls(name: str) -> int:
    """Returns how many calls of one of PyTorch's save functions are on this thread's stack."""
    frames = walk_stack(sys._getframe())
    return sum(frame.f_code.co_name == name and _is_in_saver(frame) for frame, _ in frames)


def _unpinned(entry: TensorStorageMetadata) -> TensorStorageMetadata:
    """Some loaders allocate by the saved properties, and cannot pin a GPU tensor."""
    if entry.properties.pin_memory:
        return replace(entry, properties=replace(entry.properties, pin_memory=False))
    return entry


def _files(rank: int, items: Iterable[WriteItem], planner: SavePlanner) -> Iterator[_File]:
    """Yields the files for all items. Each must be stored before the next is requested."""
    copies = _may_reuse_buffers(planner)
    staged: defaultdict[staging.Slot, list[WriteItem]] = defaultdict(list)
    file = _File(rank)
    for item in items:
        value = planner.resolve_data(item) if copies else _resolve(planner, item)
        if not copies and (slot := staging.find_slot(value)):
            staged[slot].append(item)
        else:
            file.add(item, value, copy=copies)
        if file.size >= _FILE_BYTES or file.copied >= _COPIED_BYTES:
            yield file
            file = _File(rank)
    if file.results:
        yield file
    yield from _staged_files(rank, staged)


def _staged_files(rank: int, staged: dict[staging.Slot, list[WriteItem]]) -> Iterator[_File]:
    """Joins adjacent slots into one piece, so that no part has to be gathered."""
    file = _File(rank)
    slots = sorted(staged, key=lambda slot: slot.image.address + slot.start)
    start = None
    for slot, following in zip_longest(slots, slots[1:]):
        start = slot.start if start is None else start
        for item in staged[slot]:  # Tied weights are stored once.
            file.locate(item, slot.length, _frame(slot.dtype, slot.shape).layout)
        file.size += slot.end - slot.start
        ends = following is None or file.size >= _FILE_BYTES
        if ends or following.image is not slot.image or following.start != slot.end:
            file.pieces.append(slot.image.slice(start, slot.end - start))
            start = None
        if ends:
            yield file
            file = _File(rank)


def _resolve(planner: SavePlanner, item: WriteItem) -> torch.Tensor | io.BytesIO:
    """Does as the default planner, but spares plain tensors its slow test for sharded types."""
    if item.type is WriteItemType.TENSOR and isinstance(planner, DefaultSavePlanner):
        value = planner.state_dict.get(item.index.fqn)
        if type(value) is torch.Tensor and not vars(value) and not any(item.index.offset or ()):
            return cast("torch.Tensor", planner.transform_object(item, value))
    return planner.resolve_data(item)


def _may_reuse_buffers(planner: SavePlanner) -> bool:
    """Reports whether resolving an item might overwrite the tensor of the previous one."""
    return any(
        getattr(type(planner), method, None) is not getattr(DefaultSavePlanner, method)
        or method in vars(planner)
        for method in ("resolve_data", "lookup_object", "transform_object")
    )


def _warn_if_refused(name: str, data: bytes) -> None:
    try:
        values.load_restricted(data, "cpu")
    except Exception:  # noqa: BLE001 - a planner's own format can raise anything
        warnings.warn(
            f"loading {name!r} will need StorageReader(weights_only=False); "
            "to avoid that, save it as tensors, numbers, strings, lists or dicts",
            RuntimeWarning,
            stacklevel=2,
        )
