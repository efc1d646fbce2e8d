"""The settings, counters and memory of the emulated driver in libcuda.c."""

import ctypes
import os
import shutil
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

from harness import open_files

DRIVER = ctypes.CDLL("libcuda.so.1")
GPUS, GPU_BYTES, ALLOCATION_BYTES, ADAPTERS = 8, 256 << 20, 8 << 20, 8
DRIVER.launch.argtypes = [ctypes.c_size_t] * 4  # to, from, bytes and stream
DRIVER.drain.argtypes = [ctypes.c_size_t]
MAX_REGIONS = 1 << 12
OFFSET = 4000  # not at a page boundary
SETTINGS = ("has_dmabuf", "has_peermem", "is_managed", "is_pooled", "capture_blocks")
FAILURES = ("copies_fail", "forbids_rdma", "is_full", "bar_bytes", "cannot_pin")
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
USER_STREAM = ctypes.addressof(variable("user_stream"))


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
def graph_capture():
    """Captures USER_STREAM in the global mode, as torch.cuda.graph does. It must stay valid."""
    stream, mode = ctypes.c_void_p(USER_STREAM), ctypes.c_int(0)
    DRIVER.cuStreamBeginCapture_v2(stream, mode)
    try:
        yield
    finally:
        assert DRIVER.cuStreamEndCapture(stream, ctypes.byref(ctypes.c_void_p())) == 0
    DRIVER.cuThreadExchangeStreamCaptureMode(ctypes.byref(mode))
    assert mode.value == 0, "this thread's mode was not restored"


@contextmanager
def numa_nodes(gpus, adapters):
    """Puts the first GPUs and adapters on these NUMA nodes. The others' are unknown."""
    root = Path(os.environ["SYSFS_PATH"])
    folders = {f"bus/pci/devices/0000:a{i}:00.0": node for i, node in enumerate(gpus)}
    folders |= {f"class/infiniband/mlx5_{i}/device": node for i, node in enumerate(adapters)}
    for folder, node in folders.items():
        (root / folder).mkdir(parents=True, exist_ok=True)
        (root / folder / "numa_node").write_text(f"{node}\n")
    try:
        yield
    finally:
        shutil.rmtree(root / "bus")


def gpu_accesses(cluster):
    """Returns what nodes have done to GPU memory, by the emulated adapter's own records."""
    table = (ctypes.c_uint64 * 2 * MAX_REGIONS).in_dll(DRIVER, "io_ranges")
    ranges = [range(start, end) for start, end in table if end]  # no other region reuses them
    return [
        access
        for access in cluster.accesses()
        if access["Of"] == os.getpid() != access["By"] and any(access["Addr"] in r for r in ranges)
    ]


@contextmanager
def clean_driver():
    clear(*SETTINGS, *FAILURES, *COUNTERS, "host_regions", "copied_bytes")
    set_fault("none")
    yield
    assert variable("pushed_contexts").value == variable("queued_copies").value == 0
    assert not [name for name in open_files() if "memfd:dmabuf" in name]
