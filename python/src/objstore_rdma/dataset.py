"""A PyTorch dataset with one sample per object."""

from __future__ import annotations

import bisect
import os
import re
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from http import HTTPStatus
from typing import TypeVar, cast

from torch.utils.data import Dataset

from . import BatchEntry, Client
from ._buffers.memory import Memory
from ._torch.folder import Folder
from ._torch.locate import is_impossible_key
from .errors import S3Error

__all__ = ["ObjectDataset"]

_Sample = TypeVar("_Sample")
_ALIGNMENT = 64
# The last component of an empty object that marks a folder or the state of a job.
_MARKER = re.compile(
    r"|.*_\$folder\$|_(SUCCESS|FAILURE|FAILED|DONE|temporary|(started|committed)_\d+)"
    r"|\.(keep|gitkeep|s3keep|placeholder|emptyFolderPlaceholder|bzEmpty)",
    re.S,
)


class ObjectDataset(Dataset[_Sample]):
    """A map-style dataset that reads each DataLoader batch with one batched GET.

    The samples are all objects below the folder `path` ("s3://bucket/prefix") in key order, or
    `keys`, which are relative to it, in their own order. A sample is `transform(key, data)`, or the
    object's bytes without a transform. `key` is relative to `path`. `data` is a writable view that
    is aligned to 64 bytes and never reused, so `torch.frombuffer` can use it without a copy.

    `path` may be a list of folders, whose samples follow each other. A batch then takes one request
    for each bucket. Listing a folder skips empty markers, such as `_SUCCESS`.

    The constructor notes each object's size and ETag. Reading an object that has since changed
    raises PreconditionError. `client` defaults to `Client()`.
    """

    def __init__(
        self,
        path: str | os.PathLike[str] | Iterable[str | os.PathLike[str]],
        client: Client | None = None,
        *,
        keys: Iterable[str | os.PathLike[str]] | None = None,
        transform: Callable[[str, memoryview], _Sample] | None = None,
    ) -> None:
        if isinstance(keys, str | os.PathLike):
            raise TypeError(f"keys must be a list, such as [{keys!r}]")
        folders = [
            Folder.parse(p) for p in ([path] if isinstance(path, str | os.PathLike) else path)
        ]
        if not folders:
            raise ValueError("the list of folders is empty; pass at least one s3://bucket/prefix")
        if keys is not None and len(folders) > 1:
            raise ValueError("keys need a single folder; make them relative to a common parent")
        names = None if keys is None else [os.fspath(key) for key in keys]
        self.client = Client() if client is None else client
        self.transform = transform
        self._keys, self._etags, self._sizes = _Strings(), _Strings(), array("Q")
        self._folders = [self._choose_spelling(folder, names) for folder in folders]
        self._starts: list[int] = []  # the position of each folder's first sample
        for folder in self._folders:
            self._starts.append(len(self._sizes))
            found = self._list(folder) if names is None else self._look_up(folder, names)
            for key, etag, size in found:
                self._keys.append(key.removeprefix(folder.prefix))
                self._etags.append(etag)
                self._sizes.append(size)
            if names is None and len(self._sizes) == self._starts[-1]:
                raise ValueError(
                    f"the folder {folder} has no objects other than markers; check the path. It "
                    "cannot be a pattern or an object: to select objects, pass a folder and keys"
                )

    def __len__(self) -> int:
        return len(self._sizes)

    def key(self, index: int) -> str:
        """Returns a sample's key, relative to its folder."""
        return self._keys[self._position(index)]

    def __getitem__(self, index: int) -> _Sample:
        return self._read([index])[0]

    def __getitems__(self, indices: Sequence[int]) -> list[_Sample]:
        # DataLoader prefers this method, and would bypass a subclass's __getitem__.
        if type(self).__getitem__ is not ObjectDataset.__getitem__:
            return [self[index] for index in indices]
        return self._read(indices)

    def _choose_spelling(self, folder: Folder, names: list[str] | None) -> Folder:
        """Returns the spelling of a path such as "data//train" that has the samples."""
        if folder.literal is None:
            return folder
        used, forbidden = [], None
        for spelling in folder.spellings():
            try:
                if any(
                    self._list(spelling) if names is None else self._look_up(spelling, names[:1])
                ):
                    used.append(spelling)
            except S3Error as error:
                if error.status == HTTPStatus.FORBIDDEN:
                    forbidden = error
                elif error.code != "NoSuchKey" and not is_impossible_key(error):
                    raise
        if forbidden and not used:
            raise forbidden
        # The listing of "train/" includes that of "train//".
        if len(used) > 1 and not (names is None and folder.literal.startswith(folder.prefix)):
            raise ValueError(
                f"both {used[0]} and {used[1]} have samples; pass the first path, "
                f"or s3://{folder.bucket} with the whole keys of the second"
            )
        return (used or folder.spellings())[0]

    def _list(self, folder: Folder) -> Iterator[tuple[str, str, int]]:
        for info in self.client.list_objects(folder.bucket, folder.prefix):
            if info.size or not _MARKER.fullmatch(info.key.rpartition("/")[2]):
                yield info.key, info.etag, info.size

    def _look_up(self, folder: Folder, names: list[str]) -> Iterator[tuple[str, str, int]]:
        for result in self.client.head_batch(folder.bucket, [folder.prefix + n for n in names]):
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

    def _folder_of(self, position: int) -> Folder:
        return self._folders[bisect.bisect_right(self._starts, position) - 1]

    def _read(self, indices: Sequence[int]) -> list[_Sample]:
        positions = [self._position(index) for index in indices]
        buckets: dict[str, list[int]] = {}
        for i in positions:
            buckets.setdefault(self._folder_of(i).bucket, []).append(i)
        bodies = {bucket: self._read_bucket(bucket, group) for bucket, group in buckets.items()}
        samples = []
        for i in positions:
            data = next(bodies[self._folder_of(i).bucket])
            if self.transform is None:
                samples.append(cast(_Sample, bytes(data)))
            else:
                samples.append(self.transform(self._keys[i], data))
        return samples

    def _read_bucket(self, bucket: str, positions: list[int]) -> Iterator[memoryview]:
        entries, size = [], 0
        for i in positions:
            key, length = self._folder_of(i).prefix + self._keys[i], self._sizes[i]
            entries.append(BatchEntry(key, length=length or None, at=size, if_match=self._etags[i]))
            size += length + -length % _ALIGNMENT
        buffer = Memory.allocate(size + _ALIGNMENT)
        buffer = buffer.slice(-buffer.address % _ALIGNMENT, size)
        for result in self.client.get_batch(bucket, entries, buffer):
            result.check()
            yield buffer.view[result.at : result.at + result.length]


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
