"""Runs the requests of one call on several threads."""

from __future__ import annotations

import socket
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TypeVar

from .._config import STAGING_BYTES
from .._types import Progress
from ..errors import RevocationError
from . import deadline

T = TypeVar("T")


class CancelledError(Exception):
    """Another task of the job failed. Callers see that task's error, never this one."""


class Job:
    """One call's threads, progress, deadline and cancellation.

    The caller may reuse its buffer as soon as the call ends, even after an error or Ctrl-C. So the
    first failure shuts down the sockets that other tasks wait on, and `run` ends only when every
    task has ended and thereby revoked its memory key.

    Each call has its own threads. A background save therefore cannot starve a data loader, and no
    pool has to survive a fork.
    """

    def __init__(self, threads: int = 1, total: int = 0, progress: Progress | None = None) -> None:
        self.deadline = deadline.current.get()
        self._threads = threads
        self._total = total
        self._progress = progress
        self._progress_lock = threading.Lock()
        self._done = 0
        self._cancelled = threading.Event()
        self._changed = threading.Condition()  # guards the fields below
        self._sockets: set[socket.socket] = set()
        self._workers = 0
        self._error: BaseException | None = None
        self._copy_ended = threading.Condition()  # guards the field below
        self._copied_bytes = 0

    def run(self, tasks: Sequence[Callable[[], T]]) -> list[T]:
        """Return the tasks' results in order, or raise the first error."""
        if len(tasks) == 1:
            return [tasks[0]()]
        queue = deque(enumerate(tasks))
        results: dict[int, T] = {}

        def work() -> None:
            while True:
                with self._changed:
                    if not queue or self._cancelled.is_set():
                        return
                    index, task = queue.popleft()
                results[index] = task()

        try:
            with suppress(RuntimeError):  # no more threads: those that run do all the work
                for _ in range(min(self._threads, len(tasks)) - 1):
                    threading.Thread(target=self._worker, args=(work,), name="objstore").start()
            work()
        except BaseException as error:  # noqa: BLE001 - raised below
            self._fail(error)
        self._wait_for_workers()
        if self._error is not None:
            try:
                raise self._error
            finally:
                self._error = None  # a cycle through its traceback would keep the buffers alive
        return [results[index] for index in range(len(tasks))]

    def _worker(self, work: Callable[[], None]) -> None:
        with self._changed:
            self._workers += 1
        try:
            work()
        except BaseException as error:  # noqa: BLE001 - run raises it
            self._fail(error)
        finally:
            with self._changed:
                self._workers -= 1
                self._changed.notify()

    def _wait_for_workers(self) -> None:
        while True:
            try:
                with self._changed:
                    self._changed.wait_for(lambda: self._workers == 0)
                    return
            except BaseException as error:  # noqa: BLE001 - from a signal handler; run raises it
                self._fail(error)

    def _fail(self, error: BaseException) -> None:
        with self._changed:
            urgent = isinstance(error, RevocationError) or not isinstance(error, Exception)
            if self._error is None or urgent:
                self._error = error
            self._cancelled.set()
            for sock in self._sockets:
                shut_down(sock)

    def cancel(self) -> None:
        """End the job's waits."""
        self._fail(CancelledError())

    def pause(self, seconds: float = 0) -> None:
        """Wait, but raise DeadlineError at the deadline and CancelledError on cancellation."""
        cancelled = self._cancelled.wait(min(seconds, self.deadline.remaining()))
        self.deadline.check()
        if cancelled:
            raise CancelledError

    @contextmanager
    def watching(self, sock: socket.socket) -> Iterator[None]:
        """Shut the socket down if the job is cancelled during the block."""
        with self._changed:
            self.pause()
            self._sockets.add(sock)
        try:
            yield
        finally:
            with self._changed:
                self._sockets.remove(sock)

    @contextmanager
    def copying(self, size: int) -> Iterator[None]:
        """Wait until the tasks' copies fit in STAGING_BYTES, however many threads there are.

        A larger copy runs alone. A cancellation or deadline ends the others, and so this wait.
        """
        room = max(0, STAGING_BYTES - size)
        with self._copy_ended:
            while self._copied_bytes > room and not self._cancelled.is_set():
                self._copy_ended.wait()
            self.pause()
            self._copied_bytes += size
        try:
            yield
        finally:
            with self._copy_ended:
                self._copied_bytes -= size
                self._copy_ended.notify_all()

    def advance(self, size: int) -> None:
        """Report that size more bytes are done."""
        if self._progress is not None:
            with self._progress_lock:
                self._done += size
                self._progress(self._done, self._total)


def shut_down(sock: socket.socket) -> None:
    """End a connection, even while another thread or a forked child holds its descriptor."""
    with suppress(OSError):  # it has ended already
        socket.socket.shutdown(sock, socket.SHUT_RDWR)  # SSLSocket's own is not thread-safe
