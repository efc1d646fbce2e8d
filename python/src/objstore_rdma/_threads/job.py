"""Runs the requests of one call on several threads."""

from __future__ import annotations

import socket
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from .. import _deadline
from .._types import Progress
from ..errors import RevocationError
from . import caller, handover
from .handover import CancelledError

T = TypeVar("T")

_COMMIT_SECONDS = 1


@dataclass
class Ticket:
    """Counts unfinished tasks. The job's lock guards it."""

    unfinished: int = 0


class Job:
    """One call's threads, progress, deadline and cancellation.

    The caller may reuse its buffer as soon as the call ends, even after an error or Ctrl-C. So the
    first failure shuts down the sockets that other tasks wait on, and `run` and `close` end only
    when every task has ended and thereby revoked its memory key.

    Each call has its own threads. A background save therefore cannot starve a data loader, and no
    pool has to survive a fork. Threads exist only while tasks are queued.
    """

    _daemon = True  # whoever needs the tasks waits for them

    def __init__(self, threads: int = 1, total: int = 0, progress: Progress | None = None) -> None:
        self.deadline = _deadline.current.get()
        self._level = handover.level()
        self._threads = threads
        self._total = total
        self._progress = progress
        self._progress_lock = threading.Lock()
        self._done = 0
        self._cancelled = threading.Event()
        self._next_to_copy = threading.Lock()  # Nobody overtakes the task that waits for room.
        lock = threading.RLock()  # guards the fields below
        # A needless wake-up costs about a tenth of a request, so each event wakes only its waiters.
        self._changed, self._room = threading.Condition(lock), threading.Condition(lock)
        self._awaits_any_task = False  # The owner waits for something other than a whole ticket.
        self._sockets: dict[socket.socket, bool] = {}  # whether each awaits a commit
        self._queue: deque[tuple[Ticket, Callable[[], object]]] = deque()
        self._consumers = 0  # threads that will look at the queue again
        self._workers = 0  # threads that have begun, and not yet ended
        self._error: BaseException | None = None
        self._copied_bytes = 0

    def run(self, tasks: Sequence[Callable[[], T]]) -> list[T]:
        """Return the tasks' results in order, or raise the first error."""
        if len(tasks) == 1:
            return [tasks[0]()]
        results: dict[int, T] = {}

        def keep(index: int) -> None:
            results[index] = tasks[index]()

        try:
            self.finish(self.submit([partial(keep, i) for i in range(len(tasks))], Ticket(), 1))
        except BaseException as error:  # noqa: BLE001 - `_end` raises it
            self._fail(error)
        self._end(BaseException)
        return [results[index] for index in range(len(tasks))]

    def submit(self, tasks: Sequence[Callable[[], object]], ticket: Ticket, own: int = 0) -> Ticket:
        """Queue tasks. With `own=1` this thread works too. Callers bound the queue by waiting."""
        handover.watch(self.interrupt)
        with self._changed:
            self._queue.extend((ticket, task) for task in tasks)
            ticket.unfinished += len(tasks)
            count = min(len(tasks), self._threads - self._consumers)
            self._consumers += count
        work = caller.bind(self._work, caller.current.get())
        for left in range(count, 0, -1):
            if left == own or not handover.start(work, daemon=self._daemon):
                self._work()
        return ticket

    def _work(self) -> None:
        with self._changed:
            self._workers += 1
        try:
            while ticket := self._run_next():
                with self._changed:
                    ticket.unfinished -= 1
                    if self._awaits_any_task or not ticket.unfinished:
                        self._changed.notify_all()
        except BaseException as error:  # noqa: BLE001 - the job's owner raises it
            self._fail(error)
        finally:
            with self._changed:
                self._workers -= 1
                if not self._workers:
                    self._changed.notify_all()

    def _run_next(self) -> Ticket | None:
        """Returning drops the task, whose buffers the caller may want to free."""
        with self._changed:
            if not self._queue or self._cancelled.is_set():
                self._consumers -= 1
                return None
            ticket, task = self._queue.popleft()
        task()
        return ticket

    def finish(self, ticket: Ticket) -> None:
        """Wait until a ticket's tasks have succeeded, or raise the job's first error."""
        self._wait(lambda: ticket.unfinished == 0)

    def wait(self, condition: Callable[[], object]) -> None:
        """Wait for a condition that a task fulfils. After any exception, call `close`."""
        with self._changed:
            self._awaits_any_task = True
        self._wait(condition)

    def _wait(self, condition: Callable[[], object]) -> None:
        handover.watch(self.interrupt)
        with self._changed:
            self._changed.wait_for(lambda: self._cancelled.is_set() or condition())
            if self._cancelled.is_set():
                raise self._error or CancelledError

    def close(self) -> None:
        """End all tasks. On return no node accesses their buffers."""
        self._fail(CancelledError())
        self._end(RevocationError)

    def _end(self, reported: type[BaseException]) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self._workers == 0)
        try:
            if isinstance(self._error, reported):
                raise self._error
        finally:
            self._error = None  # a cycle through its traceback would keep the buffers alive

    def interrupt(self) -> None:
        """End the job's waits, but give a commit that has been sent a moment to be answered.

        Otherwise it could overtake the emergency checkpoint that the program saves next.
        """
        self._fail(CancelledError(), _COMMIT_SECONDS)

    def _fail(self, error: BaseException, commit_seconds: float = 0) -> None:
        with self._changed:
            urgent = isinstance(error, RevocationError) or not isinstance(error, Exception)
            if self._error is None or urgent:
                self._error = error
            self._cancelled.set()
            self._queue.clear()
            self._changed.notify_all()
            self._room.notify_all()
            self._changed.wait_for(lambda: not any(self._sockets.values()), commit_seconds)
            for sock in self._sockets:
                shut_down(sock)

    def pause(self, seconds: float = 0) -> None:
        """Wait, but raise DeadlineError at the deadline and CancelledError on cancellation."""
        handover.watch(self.interrupt)
        if seconds:
            self._cancelled.wait(min(seconds, self.deadline.remaining()))
        self.deadline.check()
        if self._cancelled.is_set():
            raise CancelledError

    @contextmanager
    def watching(self, sock: socket.socket, *, commits: bool = False) -> Iterator[None]:
        """Shut the socket down if the job is cancelled during the block."""
        with self._changed:
            self.pause()
            self._sockets[sock] = commits
        try:
            yield
        finally:
            with self._changed:
                del self._sockets[sock]
                if self._cancelled.is_set():
                    self._changed.notify_all()

    @contextmanager
    def copying(self, size: int, limit: int) -> Iterator[None]:
        """Wait until the tasks' copies fit in `limit` bytes, however many threads there are.

        A larger copy runs alone. A cancellation or deadline ends the others, and so this wait.
        """
        room = max(0, limit - size)
        with self._next_to_copy, self._changed:
            self._room.wait_for(lambda: self._copied_bytes <= room or self._cancelled.is_set())
            self.pause()
            self._copied_bytes += size
        try:
            yield
        finally:
            with self._changed:
                self._copied_bytes -= size
                self._room.notify()

    def advance(self, size: int) -> None:
        """Report that size more bytes are done."""
        if self._progress is not None:
            with self._progress_lock:
                self._done += size
                report = partial(self._progress, self._done, self._total)
                ask = partial(caller.ask, report, otherwise=bool)
                handover.at_level(max(0, self._level - 1), ask)  # no shared lock is held


def shut_down(sock: socket.socket) -> None:
    """End a connection, even while another thread or a forked child holds its descriptor."""
    with suppress(OSError):  # it has ended already
        socket.socket.shutdown(sock, socket.SHUT_RDWR)  # SSLSocket's own is not thread-safe
