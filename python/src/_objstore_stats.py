"""Prints the main process's line for OBJSTORE_STATS. objstore_rdma.pth imports this module.

A program with an S3 client of its own, such as Polars, never imports the package. Its line of zeros
is the only sign that RDMA carried nothing. So this module lies outside the package, and imports
nothing that costs time.
"""

import atexit
import os
import sys

YES = ("1", "on", "true", "yes", "y", "enable", "enabled")

_PID = os.getpid()
_ZEROS = (
    'objstore-stats: {"pid": %d, "dc_bytes": 0, "rc_bytes": 0, "http_bytes": 0, "retries": 0, '
    '"fallbacks": {}, "gpu_direct_bytes": 0, "gpu_staged_bytes": 0, "http_reasons": {}}\n'
)


def read_variable(name: str) -> str:
    return os.environ.get(name, "").strip(" \t\r\n\"'")  # Docker's --env-file keeps quotes


def is_main_process() -> bool:
    """Report that this is neither a forked child nor a process of `multiprocessing`."""
    processes = sys.modules.get("multiprocessing.process")
    if os.getpid() != _PID or (processes and processes.parent_process()):
        return False
    # A spawned worker learns of its parent only after its imports, and the other two never do.
    command = " ".join(sys.orig_argv)
    helpers = ("spawn", "forkserver", "resource_tracker")
    return not any(f"from multiprocessing.{helper} import " in command for helper in helpers)


def write(line: bytes) -> None:
    if sys.__stderr__ is None:  # It was closed at the start, so a file may have its descriptor.
        return
    try:
        os.write(2, line)  # One piece keeps the lines of several processes apart.
    except OSError:  # It has been closed since.
        return


@atexit.register
def _print() -> None:
    """This was registered early, so it runs after the exit handlers that may still upload."""
    if is_main_process():
        stats = sys.modules.get("objstore_rdma._stats")
        has_printed = stats is not None and stats.print_report()
        if not has_printed and read_variable("OBJSTORE_STATS").lower() in YES:
            write((_ZEROS % _PID).encode())
