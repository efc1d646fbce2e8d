"""The safetensors files of a Hugging Face model, and which of them has each tensor."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import NamedTuple

from .. import ObjectInfo
from ..errors import NotFoundError, S3Error, UnreadableCheckpointError
from . import locate, safetensors_header
from .folder import Folder
from .reads import Reads
from .safetensors_header import Entry, Header

_SAFETENSORS = ".safetensors"
_INDEX = ".safetensors.index.json"
_INDEX_OR_VARIANT = re.compile(r"\.safetensors\.index(\.\w+)?\.json\Z")
# HuggingFaceStorageWriter puts "shard-RANK-" before the name.
_NUMBERED_FILE = re.compile(r"(?:shard-\d+-)?(.+)-(\d+)-of-(\d+)\.safetensors")


class Piece(NamedTuple):
    """A tensor or, from HuggingFaceStorageWriter, its part that starts at `offsets`."""

    file: ObjectInfo
    entry: Entry
    offsets: tuple[int, ...]


class Model(NamedTuple):
    """One version of each file and, if there is an index, the object key for each tensor name."""

    headers: Mapping[ObjectInfo, Header]
    weight_map: Mapping[str, str]

    @property
    def first_file(self) -> ObjectInfo:
        return next(iter(self.headers))

    def stored_names(self) -> set[str]:
        """Returns the names in all files, even those that the weight map leaves out."""
        return {name for header in self.headers.values() for name in header.tensors}

    def related_names(self, reads: Reads) -> set[str]:
        """Does as `stored_names`, and adds the other shards' names if this is a single file."""
        if self.weight_map or len(self.headers) > 1:
            return self.stored_names()
        return self.stored_names() | _names_in_other_shards(reads, self.first_file.key)

    def pieces(self) -> dict[str, list[Piece]]:
        """Returns the model's tensors in the order of their files and bytes."""
        found: dict[str, dict[tuple[int, ...], Piece]] = {}
        for file, header in self.headers.items():
            for name, piece in _pieces(file, header):
                if self.weight_map and self.weight_map.get(name) != file.key:
                    continue
                first = found.setdefault(name, {}).setdefault(piece.offsets, piece)
                # The empty shards of a short tensor have the same offsets.
                if first is not piece and piece.entry.start != piece.entry.end:
                    raise ValueError(
                        f"tensor {name!r} is in both {first.file.key!r} and {file.key!r}; "
                        f"give the path of one file, or of a {_INDEX} file"
                    )
        if missing := self.weight_map.keys() - found.keys():
            name = min(missing)
            raise ValueError(
                f"{self.weight_map[name]!r} lacks {name!r}, which the weight_map places there"
            )
        return {name: list(parts.values()) for name, parts in found.items()}

    def whole_tensors(self) -> dict[str, Piece]:
        tensors = self.pieces()
        for name, parts in tensors.items():
            if len(parts) > 1 or (len(self.headers) > 1 and any(parts[0].offsets)):
                raise ValueError(
                    f"{name!r} is split over several files; load it with StorageReader"
                )
        return {name: parts[0] for name, parts in tensors.items()}


def find_model(reads: Reads, folder: Folder) -> Model:
    """Returns the model under either spelling of a path."""

    def read(spelling: Folder) -> tuple[Model, str]:
        model = read_model(reads, spelling, merge=False)
        return model, model.first_file.key

    return locate.find(reads.client, folder, read)


def find_model_at_key(reads: Reads, key: str) -> Model:
    """Does as `find_model`, but prefers an object with exactly this key, whatever its name."""
    if model := _read_object(reads, key, guess=True):
        return model
    try:
        return find_model(reads, Folder.of(reads.bucket, key))
    except NotFoundError:
        _read_object(reads, key, guess=False)  # An empty or forbidden object is not absent.
        raise


def read_model(reads: Reads, folder: Folder, *, merge: bool) -> Model:
    """Returns the model that the path of a file, an index or a folder means.

    With `merge`, the model in a folder without an index has all files beside `model.safetensors`.
    """
    path = folder.prefix.removesuffix("/")
    names_file = path.endswith(_SAFETENSORS) or _INDEX_OR_VARIANT.search(path) is not None
    if names_file and (model := _read_object(reads, path, guess=False)):
        return model
    listing = list(locate.list_folder(reads.client, folder))
    names = [info.key.removeprefix(folder.prefix) for info in listing]
    names = [name for name in names if "/" not in name]
    interrupted = merge and any(name.endswith(".distcp") for name in names)
    if not interrupted and (model := _read_folder(reads, folder, names, merge=merge)):
        return model
    if not names_file and (model := _read_object(reads, path, guess=True)):
        return model
    raise locate.explain_absence(folder, listing)


def _read_object(reads: Reads, key: str, *, guess: bool) -> Model | None:
    """Returns the model of a file or an index, or None if there is no such object.

    `guess` means that the key may well be a folder. An empty object is then its marker, and a
    policy for the folder's contents need not cover the key.
    """
    if not key or key.endswith("/"):
        return None
    try:
        file, first = safetensors_header.read_start(reads.client, reads.bucket, key)
    except S3Error as error:
        hidden = guess and error.status == HTTPStatus.FORBIDDEN and not _is_listed(reads, key)
        if hidden or error.code == "NoSuchKey":
            return None
        raise
    return None if guess and file.size == 0 else _read_version(reads, file, first)


def _is_listed(reads: Reads, key: str) -> bool:
    with suppress(S3Error):
        first = next(reads.client.list_objects(reads.bucket, key), None)
        return first is not None and first.key == key and first.size > 0
    return False


def _read_version(reads: Reads, file: ObjectInfo, first: bytes) -> Model:
    with locate.files_must_exist():
        if _INDEX_OR_VARIANT.search(file.key):
            weight_map = _read_weight_map(reads, file.key)
            return _read_files(reads, sorted(set(weight_map.values())), weight_map)
        return Model({file: safetensors_header.read(reads.client, reads.bucket, file, first)}, {})


def _names_in_other_shards(reads: Reads, key: str) -> set[str]:
    """Returns the tensor names of the model, if any, of which the file `key` is one shard."""
    folder, slash, name = key.rpartition("/")
    numbered = _NUMBERED_FILE.fullmatch(name)
    stem = numbered[1] if numbered else "model"
    with suppress(S3Error, ValueError):  # Without s3:ListBucket, an absent index is forbidden.
        weight_map = _read_weight_map(reads, folder + slash + stem + _INDEX)
        if key in weight_map.values():
            return set(weight_map)
    if not numbered or int(numbered[3]) == 1:
        return set()
    start, end = folder + slash + name[: numbered.start(2)], name[numbered.end(2) :]
    keys = [info.key for info in reads.client.list_objects(reads.bucket, start)]
    shards = [k for k in keys if k.endswith(end) and k[len(start) : -len(end)].isdigit()]
    return _read_files(reads, shards, {}).stored_names()


def _read_folder(reads: Reads, folder: Folder, names: list[str], *, merge: bool) -> Model | None:
    names = [name for name in names if not name.startswith("._")]  # macOS adds these to copies.
    files = [name for name in names if name.endswith(_SAFETENSORS)]
    indexes = [name for name in names if name.endswith(_INDEX)]
    if "model" + _INDEX in indexes:
        indexes = ["model" + _INDEX]
    elif not merge and "model" + _SAFETENSORS in files:
        indexes, files = [], [name for name in files if re.match(r"model(-\d|\.safet)", name)]
    if len(indexes) > 1:
        raise ValueError(f"{folder} holds several models; give the path of one of {indexes}")
    with locate.files_must_exist():
        if not indexes:
            _check_complete(folder, files)
            return _read_files(reads, [folder.prefix + f for f in files], {}) if files else None
        weight_map = _read_weight_map(reads, folder.prefix + indexes[0])
        single = indexes[0].removesuffix(_INDEX) + _SAFETENSORS
        # Saving a model again with another shard size leaves both, and either could be stale.
        if single in files and folder.prefix + single not in weight_map.values():
            raise ValueError(
                f"{folder} holds several models; give the path of {single!r} or {indexes[0]!r}"
            )
        return _read_files(reads, sorted(set(weight_map.values())), weight_map)


def _read_files(reads: Reads, keys: Sequence[str], weight_map: Mapping[str, str]) -> Model:
    return Model(safetensors_header.read_all(reads, reads.versions(keys)), weight_map)


def _check_complete(folder: Folder, files: list[str]) -> None:
    series: dict[tuple[str, int], set[int]] = {}
    for file in files:
        if match := _NUMBERED_FILE.fullmatch(file):
            series.setdefault((match[1], int(match[3])), set()).add(int(match[2]))
    for (name, count), numbers in series.items():
        if len(numbers) < count:
            raise UnreadableCheckpointError(
                f"{folder} has {len(numbers)} of the {count} files of {name!r}; "
                "upload the others, or delete these"
            )


def _read_weight_map(reads: Reads, key: str) -> dict[str, str]:
    return parse_weight_map(reads.client.get_bytes(reads.bucket, key), key)


def parse_weight_map(text: bytes, key: str) -> dict[str, str]:
    """Returns the object key for each tensor name in the index `key`."""
    match _parse_json(text):
        case {"weight_map": files} if safetensors_header.is_string_map(files) and files:
            prefix = key[: key.rfind("/") + 1]
            return {name: prefix + file.removeprefix("./") for name, file in files.items()}
    raise ValueError(f"{key!r} has no valid weight_map")


def _pieces(file: ObjectInfo, header: Header) -> Iterator[tuple[str, Piece]]:
    text = header.metadata.get("DCP_SHARDING_INFO")
    if text is None:
        for name, entry in header.tensors.items():
            yield name, Piece(file, entry, (0,) * len(entry.shape))
        return
    sharding = _parse_json(text)
    for name, entry in header.tensors.items():
        shard = sharding.get(name) if isinstance(sharding, dict) else None
        offsets = shard.get("saved_offsets") if isinstance(shard, dict) else None
        if not safetensors_header.is_size_list(offsets) or len(offsets) != len(entry.shape):
            raise ValueError(f"{file.key!r} has no valid DCP_SHARDING_INFO for {name!r}")
        yield name, Piece(file, entry, tuple(offsets))


def _parse_json(text: str | bytes) -> object:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None
