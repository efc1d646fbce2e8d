"""Calls into libibverbs and libmlx5.

Failures are OSError inside this package. `explain` converts them where they leave it.
"""

from __future__ import annotations

import ctypes
import errno
import functools
import mmap
import os
import re
import resource
from collections.abc import Callable
from pathlib import Path

from ..errors import MemlockError, RDMAUnavailableError
from . import abi

_CAP_IPC_LOCK = 14

# An upper estimate of what the queues of one DC target or connection pin.
QUEUE_BYTES = 16 * mmap.PAGESIZE
MEMLOCK_ADVICE = (
    "Raise it with `ulimit -l unlimited` (shell), `--ulimit memlock=-1` (Docker), "
    "LimitMEMLOCK=infinity (systemd, also for slurmd) or "
    "PropagateResourceLimitsExcept=MEMLOCK (Slurm), or grant the IPC_LOCK capability"
)


@functools.cache
def function(name: str) -> Callable[..., int]:
    """Look a function up. dlsym gives its default symbol version, which the headers describe."""
    soname = "libmlx5.so.1" if name.startswith("mlx5") else "libibverbs.so.1"
    try:
        found = ctypes.CDLL(soname, use_errno=True)[name]
    except OSError as error:
        fix = "install rdma-core (on Debian and Ubuntu, libibverbs1 and ibverbs-providers)"
        raise OSError(errno.ENOSYS, f"{error}; {fix}") from None
    except AttributeError:
        raise OSError(errno.ENOSYS, f"{soname} has no {name}; install a newer rdma-core") from None
    found.restype, found.argtypes = abi.FUNCTIONS[name]
    return found


def create(name: str, *arguments: object) -> int:
    """Call a function that returns a pointer, or NULL with errno."""
    ctypes.set_errno(0)
    if pointer := function(name)(*arguments):
        return pointer
    raise failure(name, ctypes.get_errno())


def call(name: str, *arguments: object) -> None:
    """Call a function that returns 0, an error number, or -1 with errno."""
    if result := function(name)(*arguments):
        raise failure(name, ctypes.get_errno() if result == -1 else abs(result))


def failure(name: str, number: int) -> OSError:
    """Return the error of a failed function."""
    return OSError(number, f"{name}: {os.strerror(number) if number else 'failed'}")


def read_attribute(path: Path) -> str:
    """Return a file of sysfs or procfs, or "" if it cannot be read."""
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""


def explain(
    error: OSError, action: str, reason: str, pinning: int = 0
) -> MemlockError | RDMAUnavailableError:
    """Return the public error for a failed action that had to pin `pinning` bytes."""
    if pinning and (limit := exceeded_memlock(error)) is not None:
        return MemlockError(
            f"cannot {action}: it needs {-(-pinning // 1024)} KiB of locked memory in addition "
            f"to other transfers, and the memlock limit is {limit // 1024} KiB. {MEMLOCK_ADVICE}"
        )
    return RDMAUnavailableError(f"cannot {action}: {error.strerror}", reason)


def exceeded_memlock(error: OSError) -> int | None:
    """Return the memlock limit in bytes, if it can have caused the error."""
    limit = memlock_limit()
    if error.errno == errno.ENOMEM or (error.errno == errno.EPERM and limit == 0):
        return limit
    return None


def memlock_limit() -> int | None:
    """Return RLIMIT_MEMLOCK in bytes, or None if no limit applies to this process."""
    limit, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    if limit == resource.RLIM_INFINITY:
        return None
    effective = re.search(r"CapEff:\s+(\w+)", read_attribute(Path("/proc/self/status")))
    # The capability counts only in the initial user namespace, so not in a rootless container.
    initial = read_attribute(Path("/proc/self/uid_map")).split() in ([], ["0", "0", "4294967295"])
    exempt = initial and effective and int(effective[1], 16) >> _CAP_IPC_LOCK & 1
    return None if exempt else limit


def pinned_bytes() -> int:
    """Return how much memory the kernel counts against RLIMIT_MEMLOCK when an adapter pins more."""
    pinned = re.search(r"VmPin:\s+(\d+) kB", read_attribute(Path("/proc/self/status")))
    return int(pinned[1]) << 10 if pinned else 0
