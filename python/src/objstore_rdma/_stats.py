"""Counts what a client has done, and prints the process's totals for OBJSTORE_STATS."""

from __future__ import annotations

import json
import mmap
import multiprocessing.util
import os
import struct
import threading
from collections import Counter, deque
from collections.abc import Iterable, Sized
from contextlib import suppress
from functools import partial
from typing import BinaryIO, cast

from _objstore_stats import is_main_process, write

from ._environment import prints_stats
from ._threads import handover
from ._types import Stats

_PAGE = struct.Struct("i4092s")  # a child's pid, and its line padded with zeros

# By kind (dc, rc, http, retries, fallbacks, gpu_direct or gpu_staged) and reason.
Counts = Counter[tuple[str, str]]


class Counters:
    """One client's counters in one process and lane."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self.counts = Counts()
        self._reported = prints_stats()

    def add(self, kind: str, amount: int, reason: str = "") -> int:
        """Return the new count. The reason is that of a fallback, or why HTTP carried the bytes."""
        if self._reported:
            _report.add(kind, amount, reason)
        with self._lock:
            self.counts[kind, reason] += amount
            return self.counts[kind, reason]


def total(all_counts: Iterable[Counts]) -> Stats:
    """Add counts up. This takes no lock, so that any thread may call it at any time."""
    counts = sum((Counts(dict(one)) for one in all_counts), Counts())
    http = sum(_by_reason(counts, "http").values())
    dc, rc, retries = (counts[kind, ""] for kind in ("dc", "rc", "retries"))
    direct, staged = counts["gpu_direct", ""], counts["gpu_staged", ""]
    return Stats(dc, rc, http, retries, _by_reason(counts, "fallbacks"), direct, staged)


def _by_reason(counts: Counts, wanted: str) -> dict[str, int]:
    return {reason: count for (kind, reason), count in counts.items() if kind == wanted and count}


def body_size(body: object) -> int:
    """Return the length of a body that boto3 or s3fs has sent, or 0 if it does not tell."""
    with suppress(Exception):
        return len(body) if isinstance(body, Sized) else int(cast("BinaryIO", body).tell())
    return 0


def count_library_bytes(reason: str, size: int) -> None:
    """Report object data that boto3 or s3fs has moved by itself."""
    with suppress(ValueError):  # a Client reports the typo
        if size and prints_stats():
            handover.run(partial(_report.add, "http", size, reason), cancels=False)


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
        self.counts = Counts()
        self._lock = threading.Lock()
        self._additions: deque[tuple[str, int, str]] = deque()
        self._armed = False
        self._children: list[mmap.mmap] = []
        self._page: mmap.mmap | None = getattr(self._forking, "page", None)
        self._set_line(b"")

    def before_fork(self) -> None:
        self._forking.page = None
        with suppress(ValueError):  # a Client reports the typo
            if prints_stats():
                self._arm()
                self._print_dead_children()
                self._forking.page = mmap.mmap(-1, _PAGE.size)
                self._children.append(self._forking.page)

    def add(self, kind: str, amount: int, reason: str) -> None:
        """Never wait, since this may have interrupted the lock's holder, who then adds for us."""
        self._additions.append((kind, amount, reason))
        while self._additions and self._lock.acquire(blocking=False):
            try:
                self._arm()
                while self._additions:
                    kind, amount, reason = self._additions.popleft()
                    self.counts[kind, reason] += amount
                fields = {"pid": os.getpid(), **vars(total([self.counts]))}
                fields["http_reasons"] = _by_reason(self.counts, "http")
                self._set_line(f"objstore-stats: {json.dumps(fields)}\n".encode())
            finally:
                self._lock.release()

    def _set_line(self, line: bytes) -> None:
        self._line = line
        if self._page is not None:
            self._page[:] = _PAGE.pack(os.getpid(), line)

    def _arm(self) -> None:
        if not self._armed:
            self._armed = True
            if not is_main_process():  # For that one, _objstore_stats calls `print_report`.
                # Unlike atexit, this also runs in workers. A negative priority waits for children.
                multiprocessing.util.Finalize(None, self.print_all, exitpriority=-1)

    def print_all(self) -> bool:
        """Report whether this process had a line."""
        with self._lock:
            self._print_dead_children()
            line = self._line
            self._set_line(b"")
            self._page = None
            write(line)
        return bool(line)

    def _print_dead_children(self) -> None:
        for page in self._children.copy():
            if _has_ended(_PAGE.unpack(page)[0]):
                with suppress(ValueError):  # another thread has printed it
                    self._children.remove(page)
                    write(_PAGE.unpack(page)[1].rstrip(b"\0"))


def _has_ended(pid: int) -> bool:
    try:
        os.getpgid(pid)  # 0, of a child that has yet to run, means this process
    except OSError:
        return True
    return False


_report = _ExitReport()
print_report = _report.print_all
os.register_at_fork(before=_report.before_fork, after_in_child=_report.start_process)
