"""Makes a process fail if it has lost a file where no caller could be told.

A finalizer cannot raise, and a file that is open at exit may never be finalized at all. So a last
exit hook reports the open files, and then sets the status to 1 if any file was lost. Python does
not reveal the status that it was about to use, so another failing one is replaced too.
"""

from __future__ import annotations

import atexit
import multiprocessing.util
import os
import sys
import threading
import weakref
from contextlib import suppress
from typing import Protocol

from . import libc
from .unwinding import is_successful_exit


class OpenFile(Protocol):
    def report_if_pending(self) -> None: ...


_files: weakref.WeakSet[OpenFile] = weakref.WeakSet()
_hooked: set[int] = set()  # process IDs, so that a forked child starts afresh
_failed: set[int] = set()


def check_at_exit(file: OpenFile) -> None:
    _files.add(file)
    if os.getpid() not in _hooked:
        _hooked.add(os.getpid())
        atexit.register(id, _AfterExitHandlers())
        if multiprocessing.parent_process() is not None:  # before Python 3.12 it runs no handler
            multiprocessing.util.Finalize(None, _end_worker, exitpriority=-sys.maxsize)


def fail() -> None:
    _failed.add(os.getpid())


class _AfterExitHandlers:
    """atexit frees its arguments after the last handler, which may still have closed a file."""

    def __init__(self) -> None:
        self._pid = os.getpid()

    def __del__(self) -> None:
        if self._pid == os.getpid():
            _end(report=True)


def _end_worker() -> None:
    """A worker's exception or threads may outlast this hook, and then still close their files."""
    error = sys.exc_info()[1]
    if error is None or is_successful_exit(error):
        running = [thread for thread in threading.enumerate() if not thread.daemon]
        if len(running) <= 1:
            _end(report=error is None)


def _end(*, report: bool) -> None:
    for file in list(_files) if report else ():
        file.report_if_pending()
    if os.getpid() not in _failed:
        return
    if multiprocessing.parent_process() is None:
        libc.fail_at_exit()
        return
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()
    os._exit(1)  # a worker ends with this call anyway
