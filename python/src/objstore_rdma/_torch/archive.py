"""The `torch.save` framing of one tensor.

`torch.save` writes an uncompressed ZIP archive: a small pickle with the dtype and shape, a few
short records, and the raw elements. `torch.save` and `torch.load` both copy the elements. This
module builds and parses only the bytes around them, so that they can be transferred in place.
"""

from __future__ import annotations

import io
import pickle
import pickletools
import re
import struct
import sys
import zlib
from collections import OrderedDict
from functools import lru_cache

import torch

from .tensors import StoredTensor, row_major_strides

# `torch.save` starts the elements within this many bytes.
HEAD_BYTES = 1024

_ALIGNMENT = 64
_ELEMENTS = b"archive/data/0"
_LOCAL_HEADER = b"PK\x03\x04"
_LOCAL_HEADER_BYTES = 30
_ZIP64_VERSION = 45
_SEE_ZIP64 = 0xFFFFFFFF
_DOS_EPOCH = 0x21


@lru_cache(maxsize=1024)  # A model repeats a few shapes.
def frame(dtype: torch.dtype, shape: tuple[int, ...]) -> tuple[bytes, bytes]:
    """Returns what goes before and after a tensor's row-major bytes.

    The archive is always ZIP64, so that tensors above 4 GiB are no special case. The elements have
    no CRC, as after `torch.serialization.set_crc32_options(False)`; `torch.load` checks none.
    """
    nbytes = torch.Size(shape).numel() * dtype.itemsize
    description = io.BytesIO()
    _Pickler(description, protocol=2).dump(_Description(dtype, tuple(shape), nbytes))
    records = {
        b"archive/data.pkl": description.getvalue(),
        b"archive/byteorder": sys.byteorder.encode(),
        b"archive/version": b"3\n",
        _ELEMENTS: b"",
    }
    head = directory = b""
    for name, body in records.items():
        size = nbytes if name == _ELEMENTS else len(body)
        local, central = _record_headers(name, len(head), size, zlib.crc32(body))
        head += local + body
        directory += central
    return head, directory + _end_records(len(records), len(head) + nbytes, len(directory))


def _record_headers(name: bytes, offset: int, size: int, crc: int) -> tuple[bytes, bytes]:
    """Returns a record's local header and its entry in the central directory."""
    common = struct.pack(
        "<H6xHIIIH", _ZIP64_VERSION, _DOS_EPOCH, crc, _SEE_ZIP64, _SEE_ZIP64, len(name)
    )
    sizes = struct.pack("<HHQQ", 1, 16, size, size)
    padding = -(offset + _LOCAL_HEADER_BYTES + len(name) + len(sizes) + 4) % _ALIGNMENT
    extra = sizes + struct.pack("<2sH", b"FB", padding) + bytes(padding)
    local = _LOCAL_HEADER + common + struct.pack("<H", len(extra)) + name + extra
    central = struct.pack("<4sH", b"PK\x01\x02", _ZIP64_VERSION) + common
    return local, central + struct.pack("<H10xI", len(sizes), offset) + name + sizes


def _end_records(count: int, offset: int, size: int) -> bytes:
    """Returns the ZIP64 end record, its locator and the end record for a central directory."""
    return (
        struct.pack("<4sQHH8x", b"PK\x06\x06", 44, _ZIP64_VERSION, _ZIP64_VERSION)
        + struct.pack("<QQQQ", count, count, size, offset)
        + struct.pack("<4s4xQI", b"PK\x06\x07", offset + size, 1)
        + struct.pack("<4s4xHHII2x", b"PK\x05\x06", count, count, size, min(offset, _SEE_ZIP64))
    )


class _Storage:
    def __init__(self, nbytes: int) -> None:
        self.nbytes = nbytes


class _Description:
    """Pickles like a contiguous tensor."""

    def __init__(self, dtype: torch.dtype, shape: tuple[int, ...], nbytes: int) -> None:
        hooks: OrderedDict[int, object] = OrderedDict()
        self._arguments = (
            _Storage(nbytes),
            0,
            shape,
            row_major_strides(shape),
            False,
            hooks,
            dtype,
        )

    def __reduce__(self) -> tuple[object, ...]:
        return torch._utils._rebuild_tensor_v3, self._arguments


class _Pickler(pickle.Pickler):
    def persistent_id(self, obj: object) -> object:
        if isinstance(obj, _Storage):
            return "storage", torch.UntypedStorage, "0", "cpu", obj.nbytes
        return None


def locate(head: bytes, offset: int, length: int) -> StoredTensor | None:
    """Finds the elements of the archive at `offset`, given its first `HEAD_BYTES` bytes.

    Returns None unless the archive holds one plain tensor in this machine's byte order. The caller
    then leaves it to `torch.load`, which also reports any damage.
    """
    description = _find_record(head, b"archive/data.pkl")
    byte_order = _find_record(head, b"archive/byteorder")
    elements = _find_record(head, _ELEMENTS)
    if description is None or byte_order is None or elements is None:
        return None
    if not head.startswith(sys.byteorder.encode(), byte_order):
        return None
    try:
        # These opcodes can make the unpickler allocate gigabytes, and no short pickle needs them.
        opcodes = {op.name for op, _, _ in pickletools.genops(head[description:])}
        if opcodes & {"PUT", "LONG_BINPUT"}:
            return None
        tensor = _Unpickler(io.BytesIO(head[description:])).load()
    except Exception:  # noqa: BLE001 - a damaged pickle can raise anything
        return None
    if not isinstance(tensor, StoredTensor):
        return None
    last = sum((n - 1) * stride for n, stride in zip(tensor.shape, tensor.strides, strict=True))
    if elements + tensor.offset + (last + 1) * tensor.dtype.itemsize > length:
        return None
    return tensor._replace(offset=offset + elements + tensor.offset)


def _find_record(head: bytes, name: bytes) -> int | None:
    """Returns where an uncompressed record's body starts.

    PyTorch leaves the sizes in local headers zero, so one record does not lead to the next.
    """
    name_length = re.escape(struct.pack("<H", len(name)))
    pattern = _LOCAL_HEADER + rb".{4}\0\0.{16}" + name_length + rb"(..)" + re.escape(name)
    match = re.search(pattern, head, re.DOTALL)
    return match.end() + int.from_bytes(match[1], "little") if match else None


class _Unpickler(pickle.Unpickler):
    """Turns a tensor's pickle into a StoredTensor. A storage is represented by its dtype."""

    def find_class(self, module: str, name: str) -> object:
        match module, name:
            case "torch._utils", "_rebuild_tensor_v2" | "_rebuild_tensor_v3":
                return _rebuild
            case "collections", "OrderedDict":
                return OrderedDict
            case "torch.storage", "UntypedStorage":
                return torch.uint8
            case "torch", _ if name.endswith("Storage"):
                return torch.serialization.StorageType(name).dtype  # type: ignore[no-untyped-call]
            case "torch", _ if isinstance(vars(torch).get(name), torch.dtype):
                return vars(torch)[name]
        raise pickle.UnpicklingError("not a plain tensor")

    def persistent_load(self, pid: tuple[object, ...]) -> object:
        return pid[1]


def _rebuild(*arguments: object) -> StoredTensor | None:
    # The two ignored arguments are requires_grad and the hooks. A further one would hold flags,
    # such as a pending conjugation.
    match arguments:
        case (torch.dtype() as dtype, int(start), tuple(shape), tuple(strides), _, _) | (
            _,
            int(start),
            tuple(shape),
            tuple(strides),
            _,
            _,
            torch.dtype() as dtype,
        ) if len(shape) == len(strides):
            if all(type(n) is int and n >= 0 for n in (start, *shape, *strides)):
                return StoredTensor(start * dtype.itemsize, dtype, shape, strides)
    return None
