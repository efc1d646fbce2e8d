"""Counts what a client has done, and prints the process's totals for OBJSTORE_STATS."""

from __future__ import annotations

import json
import mmap
import multiprocessing.util
import os
import struct
import threading
from collections import Counter
from collections.abc import Sized
from contextlib import suppress
from typing import BinaryIO, cast

from ._environment import prints_stats
from ._types import Stats

_PAGE = struct.Struct("i4092s")  # a child's pid, and its line padded with zeros


class Counters:
    """One client's counters in one process."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self._fallbacks: Counter[str] = Counter()
        self._reported = prints_stats()

    def add(self, name: str, amount: int) -> None:
        """Add to dc, rc or retries."""
        with self._lock:
            self._counts[name] += amount
        if self._reported:
            _report.add(_report.counts, name, amount)

    def add_http(self, reason: str, size: int) -> None:
        """Add to http. The report also says why RDMA did not carry these bytes."""
        with self._lock:
            self._counts["http"] += size
        if self._reported:
            _report.add_http(reason, size)

    def add_fallback(self, reason: str) -> int:
        """Return the number of fallbacks for this reason."""
        if self._reported:
            _report.add(_report.fallbacks, reason, 1)
        with self._lock:
            self._fallbacks[reason] += 1
            return self._fallbacks[reason]

    def stats(self) -> Stats:
        with self._lock:
            return _stats_of(self._counts, self._fallbacks)


def body_size(body: object) -> int:
    """Return the length of a body that boto3 or s3fs has sent, or 0 if it does not tell."""
    with suppress(Exception):
        return len(body) if isinstance(body, Sized) else int(cast("BinaryIO", body).tell())
    return 0


def count_library_bytes(reason: str, size: int) -> None:
    """Report object data that boto3 or s3fs has moved by itself."""
    with suppress(ValueError):  # a Client reports the typo
        if size and prints_stats():
            _report.add_http(reason, size)


def _stats_of(counts: Counter[str], fallbacks: Counter[str]) -> Stats:
    return Stats(counts["dc"], counts["rc"], counts["http"], counts["retries"], dict(fallbacks))


class _ExitReport:
    """Prints one line for each process that has made a request. A forked child starts from zero.

    Persistent DataLoader workers and the workers of a Pool are killed, and cannot print. So a child
    keeps its line in a page that it shares with its parent, and erases it when it prints. The
    parent prints what dead children have left.
    """

    def __init__(self) -> None:
        self._forking = threading.local()
        self.start_process()

    def start_process(self) -> None:
        self.counts: Counter[str] = Counter()
        self.fallbacks: Counter[str] = Counter()
        self._http_reasons: Counter[str] = Counter()  # bytes, which add up to counts["http"]
        self._lock = threading.RLock()  # a finalizer may make a request
        self._armed = False
        self._children: list[mmap.mmap] = []
        self._page: mmap.mmap | None = getattr(self._forking, "page", None)
        self._set_line(b"")

    def before_fork(self) -> None:
        self._forking.page = None
        with suppress(ValueError):  # a Client reports the typo
            if prints_stats():
                with self._lock:
                    self._arm()
                    self._print_dead_children()
                    self._forking.page = mmap.mmap(-1, _PAGE.size)
                    self._children.append(self._forking.page)

    def add(self, counter: Counter[str], name: str, amount: int) -> None:
        with self._lock:
            self._arm()
            counter[name] += amount
            fields = {"pid": os.getpid(), **vars(_stats_of(self.counts, self.fallbacks))}
            fields["http_reasons"] = +self._http_reasons
            self._set_line(f"objstore-stats: {json.dumps(fields)}\n".encode())

    def add_http(self, reason: str, size: int) -> None:
        with self._lock:
            self._http_reasons[reason] += size
            self.add(self.counts, "http", size)

    def _set_line(self, line: bytes) -> None:
        self._line = line
        if self._page is not None:
            self._page[:] = _PAGE.pack(os.getpid(), line)

    def _arm(self) -> None:
        if not self._armed:
            self._armed = True
            # Unlike atexit, this also runs in workers. A negative priority waits for children.
            multiprocessing.util.Finalize(None, self._print_all, exitpriority=-1)

    def _print_all(self) -> None:
        with self._lock:
            self._print_dead_children()
            line = self._line
            self._set_line(b"")
            self._page = None
            _print(line)

    def _print_dead_children(self) -> None:
        for page in self._children.copy():
            if _has_ended(_PAGE.unpack(page)[0]):
                self._children.remove(page)
                _print(_PAGE.unpack(page)[1].rstrip(b"\0"))


def _has_ended(pid: int) -> bool:
    try:
        os.getpgid(pid)  # 0, of a child that has yet to run, means this process
    except OSError:
        return True
    return False


def _print(line: bytes) -> None:
    with suppress(OSError):  # stderr is closed
        os.write(2, line)  # in one piece, so that the lines of several processes do not mix


_report = _ExitReport()
os.register_at_fork(before=_report.before_fork, after_in_child=_report.start_process)
