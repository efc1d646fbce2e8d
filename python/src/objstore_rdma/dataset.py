"""A PyTorch dataset with one sample per object."""

from __future__ import annotations

import os
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeVar, cast

from torch.utils.data import Dataset

from . import BatchEntry, Client
from ._memory import Memory
from ._torch.folder import Folder

__all__ = ["ObjectDataset"]

_Sample = TypeVar("_Sample")
_ALIGNMENT = 64


class ObjectDataset(Dataset[_Sample]):
    """A map-style dataset that reads each DataLoader batch with one batched GET.

    The samples are all objects below the folder `path` ("s3://bucket/prefix") in key order, or
    `keys`, which are relative to it, in their own order. A sample is `transform(key, data)`, or the
    object's bytes without a transform. `key` is relative to `path`. `data` is a writable view that
    is aligned to 64 bytes and never reused, so `torch.frombuffer` can use it without a copy.

    The constructor notes each object's size and ETag. Reading an object that has since changed
    raises PreconditionError. `client` defaults to `Client()`.
    """

    def __init__(
        self,
        path: str | os.PathLike[str],
        client: Client | None = None,
        *,
        keys: Iterable[str | os.PathLike[str]] | None = None,
        transform: Callable[[str, memoryview], _Sample] | None = None,
    ) -> None:
        if isinstance(keys, str | os.PathLike):
            raise TypeError(f"keys must be a list, such as [{keys!r}]")
        self._folder = Folder.parse(path)
        self.client = Client() if client is None else client
        self.transform = transform
        self._keys, self._etags, self._sizes = _Strings(), _Strings(), array("Q")
        for key, etag, size in self._list() if keys is None else self._look_up(keys):
            self._keys.append(key.removeprefix(self._folder.prefix))
            self._etags.append(etag)
            self._sizes.append(size)
        if keys is None and not self._sizes:
            raise ValueError(f"the folder {self._folder} has no objects; check the path")

    def __len__(self) -> int:
        return len(self._sizes)

    def key(self, index: int) -> str:
        """Returns a sample's key, relative to the dataset's path."""
        return self._keys[self._position(index)]

    def __getitem__(self, index: int) -> _Sample:
        return self._read([index])[0]

    def __getitems__(self, indices: Sequence[int]) -> list[_Sample]:
        # DataLoader prefers this method, and would bypass a subclass's __getitem__.
        if type(self).__getitem__ is not ObjectDataset.__getitem__:
            return [self[index] for index in indices]
        return self._read(indices)

    def _list(self) -> Iterator[tuple[str, str, int]]:
        for info in self.client.list_objects(self._folder.bucket, self._folder.prefix):
            if info.size or not info.key.endswith("/"):  # Skip folder markers.
                yield info.key, info.etag, info.size

    def _look_up(self, keys: Iterable[str | os.PathLike[str]]) -> Iterator[tuple[str, str, int]]:
        full_keys = [self._folder.prefix + os.fspath(key) for key in keys]
        for result in self.client.head_batch(self._folder.bucket, full_keys):
            result.check()
            yield result.key, result.etag, result.size

    def _position(self, index: int) -> int:
        if not hasattr(index, "__index__"):
            raise TypeError(
                f"the index must be an integer, not {type(index).__name__}; "
                "select several samples with torch.utils.data.Subset"
            )
        if not -len(self._sizes) <= index < len(self._sizes):
            raise IndexError(f"index {index} is outside a dataset of {len(self._sizes)} samples")
        return range(len(self._sizes))[index]

    def _read(self, indices: Sequence[int]) -> list[_Sample]:
        entries, size = [], 0
        for i in map(self._position, indices):
            key, length = self._folder.prefix + self._keys[i], self._sizes[i]
            entries.append(BatchEntry(key, length=length or None, at=size, if_match=self._etags[i]))
            size += length + -length % _ALIGNMENT
        buffer = Memory.allocate(size + _ALIGNMENT)
        buffer = buffer.slice(-buffer.address % _ALIGNMENT, size)
        samples = []
        for result in self.client.get_batch(self._folder.bucket, entries, buffer):
            result.check()
            data = buffer.view[result.at : result.at + result.length]
            if self.transform is None:
                samples.append(cast(_Sample, bytes(data)))
            else:
                samples.append(self.transform(result.key.removeprefix(self._folder.prefix), data))
        return samples


class _Strings:
    """A list of strings in two flat arrays.

    Reading a Python string changes its reference count, so each forked worker would gradually copy
    all pages of an ordinary list.
    """

    def __init__(self) -> None:
        self._text = bytearray()
        self._bounds = array("Q", [0])

    def append(self, value: str) -> None:
        self._text += value.encode()
        self._bounds.append(len(self._text))

    def __getitem__(self, index: int) -> str:
        return self._text[self._bounds[index] : self._bounds[index + 1]].decode()
