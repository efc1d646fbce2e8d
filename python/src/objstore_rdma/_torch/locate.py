"""Decides which checkpoint a path means, and whether there is none.

Training code takes NotFoundError to mean "start from scratch", and then overwrites what was there.
So a checkpoint is absent only if every spelling of its path shows no completed save. Anything else
that prevents a load raises another error.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import TypeVar

from .. import Client, ObjectInfo
from .._net.http import Request, object_path
from .._types import printable
from ..errors import NotFoundError, S3Error, UnreadableCheckpointError
from .commit import METADATA_FILE
from .folder import Folder

T = TypeVar("T")

# Files that show a save which the caller cannot load, and what to do. The first match applies.
_COMMITTED = (
    (r"\.metadata", "load it with StorageReader"),
    # s3fs takes a path with "?" or "*" for a pattern, and moves the file into a folder.
    (r"(\.metadata/)?\.metadata\.tmp", f"the save failed to rename it to {METADATA_FILE}; do so"),
    (r"__\d+\.metadata", "it was saved with use_collectives=False; load it with PyTorch's reader"),
    (r"[^/]*\.safetensors", "give the path of that file or its index, or delete the .distcp files"),
)
_OTHER_SUFFIXES = "pt|pth|bin|ckpt|gguf|h5|keras|msgpack|nemo|npz|onnx|pkl|tar|snapshot_metadata"
# These may merely accompany a checkpoint under the path's other spelling.
_OTHER_FILES = "OtherFiles"
_OTHER = (
    (r".*/(\.metadata|[^/]*\.safetensors)", "give the path of that folder"),
    (rf".*(\.({_OTHER_SUFFIXES})|_CHECKPOINT_METADATA)", "load it with the library that saved it"),
)


def find(client: Client, folder: Folder, read: Callable[[Folder], tuple[T, str]]) -> T:
    """Returns what `read` finds under one of the folder's spellings.

    `read` also returns a key that the save wrote. If both spellings have a save, the later wins.
    """
    found: dict[str, T] = {}
    errors: list[S3Error] = []
    for spelling in folder.spellings():
        try:
            value, key = read(spelling)
            found[key] = value
        except S3Error as error:
            if error.status == HTTPStatus.FORBIDDEN or error.code == _OTHER_FILES:
                errors.insert(0, error)
            elif error.code == "NoSuchKey" or is_impossible_key(error):
                errors.append(error)
            else:
                raise
    if not found:
        raise errors[0]
    if len(found) == 1:
        ((key, value),) = found.items()
        if errors and errors[0].status == HTTPStatus.FORBIDDEN:
            _warn(f"using {key!r}, but {folder} could also mean a forbidden path: {errors[0]}")
        return value
    (before, older), (after, newer) = sorted((_modified(client, folder, k), k) for k in found)
    if before == after:
        raise UnreadableCheckpointError(
            f"{folder} could mean {older!r} or {newer!r}, which are equally old; delete one of them"
        )
    _warn(f"{folder} has two checkpoints; using {newer!r}, which is newer than {older!r}")
    return found[newer]


def is_impossible_key(error: S3Error) -> bool:
    """Reports whether the store allows no such key. MinIO refuses "//" and "/./"."""
    return error.code in ("XMinioInvalidObjectName", "XMinioInvalidResourceName")


def save_folder(client: Client, folder: Folder) -> Folder:
    """Returns the spelling under which a save replaces the checkpoint that a load would find."""

    def read(spelling: Folder) -> tuple[Folder, str]:
        return spelling, client.head(spelling.bucket, spelling.prefix + METADATA_FILE).key

    try:
        return folder if folder.literal is None else find(client, folder, read)
    except S3Error:  # No load finds a checkpoint, and this one will be the latest.
        return folder.spellings()[0]


def list_folder(client: Client, folder: Folder) -> Iterator[ObjectInfo]:
    """Yields the folder's own objects and, from subfolders, those that `explain_absence` needs."""
    unmatched = {re.compile(pattern, re.I | re.S) for pattern, _ in _COMMITTED + _OTHER}
    for info in client.list_objects(folder.bucket, folder.prefix):
        name = info.key.removeprefix(folder.prefix)
        matched = {pattern for pattern in unmatched if info.size and pattern.fullmatch(name)}
        unmatched -= matched
        if matched or "/" not in name:
            yield info


def explain_absence(folder: Folder, listing: Sequence[ObjectInfo]) -> S3Error:
    """Returns the error for a folder that has nothing to load."""
    names = [info.key.removeprefix(folder.prefix) for info in listing if info.size]
    # Trainers put files such as "common.pt" beside the data files before they commit.
    interrupted = any(name.endswith(".distcp") and "/" not in name for name in names)
    for pattern, advice in _COMMITTED if interrupted else _COMMITTED + _OTHER:
        if name := next(filter(re.compile(pattern, re.I | re.S).fullmatch, names), None):
            code = _OTHER_FILES if (pattern, advice) in _OTHER else ""
            text = f"cannot load {folder}, which has {name!r}: {advice}"
            return UnreadableCheckpointError(text, code=code)
    reason = (
        f"it has .distcp files, but no {METADATA_FILE}; "
        "the save was interrupted, or a copy left out that hidden file"
        if interrupted
        else f"it has neither {METADATA_FILE} nor .safetensors files"
    )
    return NotFoundError(f"{folder} holds no complete checkpoint: {reason}", 404, "NoSuchKey")


@contextmanager
def files_must_exist() -> Iterator[None]:
    """Keeps a missing file of a checkpoint from being reported as a missing checkpoint."""
    try:
        yield
    except NotFoundError as error:
        raise UnreadableCheckpointError(
            "a file is missing, because the checkpoint was replaced during this load, or was "
            f"copied or deleted in part: {error}"
        ) from error


def _modified(client: Client, folder: Folder, key: str) -> float:
    headers = client._config.encryption.access_headers
    request = Request("HEAD", object_path(folder.bucket, key), {}, headers)
    with files_must_exist():
        text = client._request(request, lambda r: r.headers.get("last-modified", ""))
    return parsedate_to_datetime(text).timestamp()


def _warn(text: str) -> None:
    warnings.warn(printable(text), RuntimeWarning, stacklevel=2)
