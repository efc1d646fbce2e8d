"""The safetensors header.

A file is the header's length (8 bytes, little-endian), the header in JSON, and the tensors'
row-major bytes. The tensors must cover the rest of the file without a gap or an overlap.
"""

from __future__ import annotations

import json
import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import NamedTuple, TypeGuard

import torch

from .. import Client, ObjectInfo
from .._transfer.download import Download
from .reads import Reads
from .tensors import StoredTensor

METADATA_KEY = "__metadata__"

_LENGTH_BYTES = 8
_MAX_HEADER_BYTES = 100_000_000  # as in the safetensors library
_MAX_GUESS_BYTES = 32 << 10  # about 300 tensors
_MAX_DIMENSIONS = 64

# Bits per element, and PyTorch's name for the type.
_TYPES = {
    "BOOL": (8, "bool"),
    "U8": (8, "uint8"),
    "U16": (16, "uint16"),
    "U32": (32, "uint32"),
    "U64": (64, "uint64"),
    "I8": (8, "int8"),
    "I16": (16, "int16"),
    "I32": (32, "int32"),
    "I64": (64, "int64"),
    "F4": (4, "float4_e2m1fn_x2"),
    "F6_E2M3": (6, ""),
    "F6_E3M2": (6, ""),
    "F8_E4M3": (8, "float8_e4m3fn"),
    "F8_E4M3FNUZ": (8, "float8_e4m3fnuz"),
    "F8_E5M2": (8, "float8_e5m2"),
    "F8_E5M2FNUZ": (8, "float8_e5m2fnuz"),
    "F8_E8M0": (8, "float8_e8m0fnu"),
    "F16": (16, "float16"),
    "BF16": (16, "bfloat16"),
    "F32": (32, "float32"),
    "F64": (64, "float64"),
    "C64": (64, "complex64"),
}
_DTYPES: dict[str, torch.dtype] = {
    code: vars(torch)[name] for code, (_, name) in _TYPES.items() if name in vars(torch)
}
_CODES = {dtype: code for code, dtype in _DTYPES.items()}


class Entry(NamedTuple):
    """One tensor. `dtype` is a name such as "BF16"; `start` and `end` are offsets in the file."""

    dtype: str
    shape: tuple[int, ...]
    start: int
    end: int


class Header(NamedTuple):
    """A file's tensors in the order of their bytes, and its metadata."""

    tensors: dict[str, Entry]
    metadata: dict[str, str]


def stored_tensor(name: str, entry: Entry) -> StoredTensor:
    if entry.dtype not in _DTYPES:
        raise ValueError(f"tensor {name!r} has the type {entry.dtype}, which this PyTorch lacks")
    shape = entry.shape
    if entry.dtype == "F4":  # One PyTorch element holds two values.
        if shape[-1] % 2:
            raise ValueError(f"PyTorch cannot hold the F4 tensor {name!r}: its last size is odd")
        shape = (*shape[:-1], shape[-1] // 2)
    return StoredTensor.contiguous(entry.start, _DTYPES[entry.dtype], shape)


def encode(tensors: Mapping[str, torch.Tensor], metadata: Mapping[str, str] | None) -> bytes:
    """Returns the length and the header for tensors that follow in this order."""
    fields: dict[str, object] = {} if metadata is None else {METADATA_KEY: dict(metadata)}
    start = 0
    for name, tensor in tensors.items():
        code, shape = _CODES.get(tensor.dtype), list(tensor.shape)
        if code is None:
            raise ValueError(f"safetensors has no type for {tensor.dtype}; convert {name!r}")
        if code == "F4":
            if not shape:
                raise ValueError(f"a float4 tensor needs a dimension; call reshape(1) on {name!r}")
            shape[-1] *= 2
        end = start + tensor.nbytes
        fields[name] = {"dtype": code, "shape": shape, "data_offsets": [start, end]}
        start = end
    text = json.dumps(fields, ensure_ascii=False, separators=(",", ":")).encode()
    text += b" " * (-len(text) % 8)
    if len(text) > _MAX_HEADER_BYTES:
        raise ValueError(f"the header exceeds {_MAX_HEADER_BYTES} bytes; save several files")
    return len(text).to_bytes(_LENGTH_BYTES, "little") + text


def read_start(client: Client, bucket: str, key: str) -> tuple[ObjectInfo, bytes]:
    """Returns an object's version, and the bytes that would be its header's length."""

    def start(download: Download) -> tuple[ObjectInfo, bytes]:
        first = download.read_bytes(0, _LENGTH_BYTES)
        return download.head(), first

    return client._download(bucket, key, None, start)


def read(client: Client, bucket: str, version: ObjectInfo, first: bytes) -> Header:
    """Reads and validates the header that follows the result of `read_start`."""
    length = _parse_length(bucket, version, first)
    text = client.get_bytes(bucket, version.key, _LENGTH_BYTES, length, version=version)
    with _naming(bucket, version):
        return parse(text, version.size)


def read_all(reads: Reads, files: Sequence[ObjectInfo]) -> dict[ObjectInfo, Header]:
    """Does as `read` for many files. Only a header that is longer than guessed is read twice."""
    headers: dict[ObjectInfo, Header] = {}
    longer: list[tuple[ObjectInfo, int, int]] = []

    def add(file: ObjectInfo, text: bytearray) -> None:
        with _naming(reads.bucket, file):
            headers[file] = parse(bytes(text), file.size)

    starts = reads.fetch((file, 0, _guess_end(file.size)) for file in files)
    for file, start in zip(files, starts, strict=True):
        length = _parse_length(reads.bucket, file, bytes(start[:_LENGTH_BYTES]))
        if _LENGTH_BYTES + length <= len(start):
            add(file, start[_LENGTH_BYTES : _LENGTH_BYTES + length])
        else:
            longer.append((file, _LENGTH_BYTES, length))
    for (file, _, _), text in zip(longer, reads.fetch(longer), strict=True):
        add(file, text)
    return {file: headers[file] for file in files}


def _guess_end(file_bytes: int) -> int:
    """Returns a length that covers most headers, and wastes at most 1 % of the file."""
    return min(file_bytes, _LENGTH_BYTES + file_bytes // 100, _MAX_GUESS_BYTES)


def _parse_length(bucket: str, version: ObjectInfo, first: bytes) -> int:
    with _naming(bucket, version):
        if version.size < _LENGTH_BYTES:
            raise ValueError(f"it has only {version.size} bytes")
        if first.startswith(b"PK\x03\x04") and any(first[4:]):
            raise ValueError("it is a ZIP archive; if torch.save wrote it, use torch.load")
        length = int.from_bytes(first, "little")
        if not 0 < length <= min(_MAX_HEADER_BYTES, version.size - _LENGTH_BYTES):
            raise ValueError(f"it starts with {first!r}, which is not a possible header length")
        return length


@contextmanager
def _naming(bucket: str, version: ObjectInfo) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise ValueError(
            f"s3://{bucket}/{version.key} is not a valid safetensors file: {error}"
        ) from error


def parse(text: bytes, file_size: int) -> Header:
    """Parses a header without its length. Any defect raises ValueError."""
    try:
        fields = json.loads(text.decode(), object_pairs_hook=_unique_keys)
    except RecursionError:
        raise ValueError("the header is nested too deeply") from None
    if not isinstance(fields, dict):
        raise ValueError("the header is not a JSON object")
    metadata = fields.pop(METADATA_KEY, None)
    if metadata is not None and not is_string_map(metadata):
        raise ValueError("the metadata does not map strings to strings")

    position = _LENGTH_BYTES + len(text)
    entries = [(name, _parse_entry(name, value, position)) for name, value in fields.items()]
    entries.sort(key=lambda pair: (pair[1].start, pair[1].end))
    for name, entry in entries:
        if entry.start != position:
            raise ValueError(f"tensor {name!r} starts at byte {entry.start}, not at {position}")
        position = entry.end
    if position != file_size:
        raise ValueError(f"the header describes {position} bytes, but the file has {file_size}")
    return Header(dict(entries), dict(metadata or {}))


def _unique_keys(pairs: list[tuple[str, object]]) -> dict[str, object]:
    fields = dict(pairs)
    if len(fields) < len(pairs):
        ((name, _),) = Counter(name for name, _ in pairs).most_common(1)
        raise ValueError(f"the header has {name!r} twice")
    return fields


def _parse_entry(name: str, fields: object, base: int) -> Entry:
    if not isinstance(fields, dict):
        raise ValueError(f"tensor {name!r} is not a JSON object")
    code, shape, offsets = fields.get("dtype"), fields.get("shape"), fields.get("data_offsets")
    if not isinstance(code, str) or code not in _TYPES:
        raise ValueError(f"tensor {name!r} has the unknown type {code!r}")
    if not is_size_list(shape) or math.prod(filter(None, shape)) >= 1 << 63:
        raise ValueError(f"tensor {name!r} has an invalid shape")
    if not is_size_list(offsets) or len(offsets) != 2:
        raise ValueError(f"tensor {name!r} has invalid offsets")
    start, end = offsets
    if math.prod(shape) * _TYPES[code][0] != (end - start) * 8:
        raise ValueError(f"tensor {name!r} is {code}{shape}, but has {end - start} bytes")
    return Entry(code, tuple(shape), base + start, base + end)


def is_size_list(value: object) -> TypeGuard[list[int]]:
    if not isinstance(value, list) or len(value) > _MAX_DIMENSIONS:
        return False
    for size in value:  # noqa: SIM110 - `all` takes three times as long
        if type(size) is not int or not 0 <= size < 1 << 63:
            return False
    return True


def is_string_map(value: object) -> TypeGuard[Mapping[str, str]]:
    return isinstance(value, Mapping) and all(
        isinstance(text, str) for pair in value.items() for text in pair
    )
