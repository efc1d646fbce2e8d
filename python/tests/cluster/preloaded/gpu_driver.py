"""The settings, counters and memory of the emulated driver in libcuda.c."""

import ctypes
from contextlib import contextmanager
from types import SimpleNamespace

from harness import open_files

DRIVER = ctypes.CDLL("libcuda.so.1")
GPUS, GPU_BYTES, ALLOCATION_BYTES, ADAPTERS = 8, 32 << 20, 8 << 20, 8
OFFSET = 4000  # not at a page boundary
SETTINGS = ("has_dmabuf", "has_peermem", "is_managed", "is_pooled")
FAILURES = ("copies_fail", "forbids_rdma", "is_full", "bar_bytes")
COUNTERS = ("dmabuf_regions", "peermem_regions", "copies", "flushes", "sync_memops")
FAULTS = (
    "none",
    "misdirected",
    "misdirected writes",
    "misdirected peermem",
    "refused",
    "refused writes",
)


def variable(name):
    return ctypes.c_long.in_dll(DRIVER, name)


ADDRESS = variable("gpu_address").value + OFFSET
CONTENTS = variable("gpu_contents").value + OFFSET


def gpu_array(size, at=0, **fields):
    """GPU n starts at n * GPU_BYTES. The array's bytes are at CONTENTS + at."""
    interface = {"shape": (size,), "typestr": "|u1", "data": (ADDRESS + at, False), **fields}
    return SimpleNamespace(__cuda_array_interface__=interface)


def enable(*settings):
    for name in settings:
        variable(name).value = 1


def clear(*names):
    for name in names:
        variable(name).value = 0


def set_fault(fault, gpus=range(GPUS), adapters=range(ADAPTERS)):
    table = (ctypes.c_long * ADAPTERS * GPUS).in_dll(DRIVER, "path_faults")
    for gpu in gpus:
        for adapter in adapters:
            table[gpu][adapter] = FAULTS.index(fault)


@contextmanager
def clean_driver():
    clear(*SETTINGS, *FAILURES, *COUNTERS)
    set_fault("none")
    yield
    assert variable("pushed_contexts").value == variable("queued_copies").value == 0
    assert not [name for name in open_files() if "memfd:dmabuf" in name]
