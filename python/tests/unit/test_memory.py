import array
import ctypes
import mmap
import weakref
from types import SimpleNamespace

import numpy as np
import pytest

from objstore_rdma._buffers.memory import Memory


@pytest.mark.parametrize(
    "source",
    [
        memoryview(b"abcdef")[2:],
        array.array("d", [1, 2]),
        memoryview((ctypes.c_int16 * 3 * 2)((1, 2, 3))),
        np.arange(12, dtype=">f4").reshape(3, 4)[1:],
        np.arange(12)[3::20],
        np.array(7),
        np.float32(7),
        np.empty((0, 3)),
        np.array(["2026-01-01"], "datetime64[s]"),
        np.array(["text"]),
        np.ones(2, [("Odd", "u1"), ("b", "c8")]).view(np.recarray),
        np.ones(2, [("Odd", "u1")]).data,
    ],
    ids=lambda source: type(source).__name__,
)
def test_address_and_view_are_the_objects_bytes(source):
    memory = Memory.of(source, writable=False)
    assert ctypes.string_at(memory.address, memory.size) == memory.view == source.tobytes()


def cuda_array(**fields):
    interface = {"shape": (2, 3), "typestr": "<f4", "data": (4096, False), **fields}
    return SimpleNamespace(__cuda_array_interface__=interface)


@pytest.mark.parametrize(
    ("destination", "fix"),
    [
        (b"abc", "bytearray"),
        (np.frombuffer(b"abc", "u1"), "read-only"),
        (Memory.of(b"abc", writable=False).slice(1, 1), "read-only"),
        (mmap.mmap(-1, 10, access=mmap.ACCESS_READ), "read-only"),
        (memoryview(bytearray(4))[::2], "not contiguous"),
        (np.ones((2, 3)).T, "ascontiguousarray"),
        (np.array([None]), "astype"),
        (np.zeros(1, "i4,O"), "astype"),
        (np.ma.ones(2), "array.data"),
        ((ctypes.py_object * 2)(), "serialize"),
        ("text", "encode"),
        (None, "not NoneType"),
        (SimpleNamespace(block_until_ready=None), "JAX lends no bfloat16"),
        (cuda_array(strides=(4, 8)), "ascontiguousarray"),
        (cuda_array(typestr="|O8"), "numeric"),
        (cuda_array(mask=cuda_array()), "mask"),
    ],
)
def test_an_unusable_destination_is_refused_with_the_fix(destination, fix):
    with pytest.raises((TypeError, ValueError), match=fix):
        Memory.of(destination, writable=True)


@pytest.mark.parametrize(("writable", "fix"), [(False, "pass numpy"), (True, "copy `temp` back")])
def test_only_a_source_may_be_a_temporary_copy(writable, fix):
    with pytest.raises(ValueError, match=fix):
        Memory.of(np.ones(4)[::2], writable=writable)


def test_a_buffer_cannot_move_while_a_slice_lives():
    buffer = bytearray(10)
    part = Memory.of(buffer, writable=True).slice(2, 3)
    part.view.release()
    with pytest.raises(BufferError):
        buffer.clear()
    del part
    buffer.clear()


def test_an_array_lives_exactly_as_long_as_its_memory():
    values = np.ones(4)
    alive, memory = weakref.ref(values), Memory.of(values, writable=True)
    del values
    assert alive() is not None
    del memory
    assert alive() is None


@pytest.mark.parametrize("size", [0, 5, 3 << 20])
def test_a_copy_changes_only_its_slice(size):
    memory = Memory.allocate(size + 2)
    memory.slice(1, size).copy_from(Memory.of(b"x" * size, writable=False))
    assert bytes(memory.view) == b"\0" + b"x" * size + b"\0"


def test_bounds_and_rights_are_checked():
    memory = Memory.allocate(4)
    for start, size in [(-1, 1), (1, -1), (2, 3)]:
        with pytest.raises(ValueError, match="outside"):
            memory.slice(start, size)
    with pytest.raises(ValueError, match="5 bytes"):
        memory.copy_from(Memory.allocate(5))
    with pytest.raises(ValueError, match="read-only"):
        Memory.of(b"abcd", writable=False).copy_from(memory)
