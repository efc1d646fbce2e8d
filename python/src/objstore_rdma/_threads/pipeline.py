"""Runs requests in the background while the caller produces more."""

from __future__ import annotations

import threading
from collections.abc import Callable

from ..errors import RevocationError
from .job import CancelledError, Job


class Pipeline(Job):
    """A job whose tasks arrive one by one. After any exception its owner must call `cancel`."""

    def __init__(self, threads: int) -> None:
        super().__init__(threads)
        self._unfinished = 0  # guarded by _changed

    def start(self, task: Callable[[], None]) -> None:
        """Start a task as soon as fewer than `threads` are running."""
        self.wait(lambda: self._unfinished < self._threads)
        tasks = [task]  # the thread outlives the task, and must not keep its buffer

        def work() -> None:
            self.pause()  # `cancel` does not wait for a thread that has yet to run
            tasks.pop()()
            with self._changed:
                self._unfinished -= 1

        with self._changed:
            self._unfinished += 1
        try:
            threading.Thread(target=self._worker, args=(work,), name="objstore").start()
        except RuntimeError:  # no more threads, or the interpreter is exiting
            self._worker(work)

    def wait(self, condition: Callable[[], object]) -> None:
        """Wait for a condition that a task fulfils, or raise the first error."""
        with self._changed:
            self._changed.wait_for(lambda: self._cancelled.is_set() or condition())
            if self._error is not None:
                raise self._error
        self.pause()

    def drain(self) -> None:
        """Wait until every task has succeeded, or raise the first error."""
        self.wait(lambda: self._unfinished == 0)

    def cancel(self) -> None:
        """End all tasks. On return no node accesses their buffers."""
        self._fail(CancelledError())
        self._wait_for_workers()
        try:
            if isinstance(self._error, (RevocationError, KeyboardInterrupt, SystemExit)):
                raise self._error
        finally:
            self._error = None  # a cycle through its traceback would keep the buffers alive
