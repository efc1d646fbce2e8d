"""Lets signal handlers and finalizers use the package, wherever they interrupt it.

Both run in the middle of other code, which resumes only when they return. Suppose that a handler
saves a checkpoint while the code below it holds the lock of the routes. The save waits for that
lock, and the lock waits for the save. A reentrant lock does not help, because a save has several
threads. Two rules prevent this:

1. Handlers run only on the main thread, so that thread takes none of the package's locks. It hands
   its work to a helper thread, and waits. If a handler raises, as for Ctrl-C, the work is
   cancelled, and the exception goes on once the work has ended and revoked its memory keys.

2. The garbage collector runs finalizers on any thread. So each thread has a *level*, which is 0 in
   the program's code and one higher inside the package. A call from level 1 must come from a
   finalizer, and works at level 2. Each level has its own transport and locks, called its *lane*.
   A call thus never waits for the threads that it may have interrupted.

An object that was opened in one lane, such as a stream, cannot move to another. A finalizer that
uses it from a higher level leaves the work to a new thread, and waits only briefly or not at all.
"""

from __future__ import annotations

import _thread
import math
import os
import sys
import threading
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import Context, ContextVar, copy_context
from functools import partial, wraps
from queue import Empty, SimpleQueue
from typing import Generic, ParamSpec, TypeVar

from ..errors import RevocationError, UnavailableError
from . import caller, log_handlers
from .caller import POLL_SECONDS as POLL_SECONDS

P = ParamSpec("P")
T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

_IDLE_SECONDS = 1  # then a helper ends
_ASIDE_SECONDS = 5


class CancelledError(Exception):
    """The call was interrupted, or another of its requests failed. The program sees that cause."""


class _Current(threading.local):
    task: Task[object] | None = None


_current = _Current()
_level = ContextVar("objstore_level", default=0)
level = _level.get
# The inboxes of idle helpers, by the level of those who may use them.
_idle: defaultdict[int, list[SimpleQueue[Task[object]]]] = defaultdict(list)
os.register_at_fork(after_in_child=_idle.clear)


def lane() -> int:
    """Return which transport and locks this thread may use."""
    return max(1, level())


def at_level(number: int, work: Callable[[], T]) -> T:
    outer = _level.get()
    _level.set(number)
    try:
        return work()
    finally:
        _level.set(outer)


def run(work: Callable[[], T], *, cancels: bool = True) -> T:
    """Do work anywhere but on the main thread.

    Unless it `cancels`, a handler's exception leaves at once, and the work goes on.
    """
    if caller.is_main_thread():
        work = partial(_hand_over, work, cancels)
    elif level():  # A finalizer's call is no part of the one that this thread works for.
        work = caller.bind(work, None)
    return log_handlers.spare(work, level)


def _hand_over(work: Callable[[], T], cancels: bool) -> T:
    main = caller.Caller()
    task = Task(caller.bind(work, main))
    main.news = task.news
    try:
        task.start()
        task.wait(meanwhile=caller.run_errands)
        main.is_waiting = False
    except BaseException:
        main.is_waiting, task.cancelled = False, cancels
        try:
            task.start()  # the exception may have come first
        finally:  # another signal may be pending already
            stop([task] if cancels else [])
        raise
    return task.result()


def entry(function: Callable[P, T]) -> Callable[P, T]:
    """Mark a function through which the program reaches the package's locks."""

    @wraps(function)
    def enter(*args: P.args, **kwargs: P.kwargs) -> T:
        return run(partial(at_level, level() + 1, partial(function, *args, **kwargs)))

    return enter


def release(cleanup: Callable[[], object], opened_at: int) -> None:
    """Release what was opened at a level. An interrupt does not cancel that."""
    work = partial(at_level, opened_at + 1, cleanup)
    if level() <= opened_at or not start(work):
        run(work, cancels=False)


@contextmanager
def holding(manager: AbstractContextManager[T]) -> Iterator[T]:
    """Use a context manager that takes the package's locks, around a block that takes none."""
    opened_at = level()
    entered: list[T] = []
    errors: list[BaseException] = []

    def leave() -> None:
        if errors:  # a variable that held it would form a cycle, and keep the buffers alive
            manager.__exit__(type(errors[0]), errors[0], errors.pop().__traceback__)
        else:
            manager.__exit__(None, None, None)

    try:
        entry(lambda: entered.append(manager.__enter__()))()
        yield entered[0]
    except BaseException as error:
        errors.append(error)
        raise
    finally:
        if entered:
            release(leave, opened_at)
        else:
            errors.clear()


def run_aside(work: Callable[[], T]) -> T:
    """Do work that may need the thread which this finalizer has interrupted."""
    task = Task(work)
    if start(task.execute, daemon=False) and task.wait(_ASIDE_SECONDS):
        return task.result()
    raise UnavailableError("a finalizer cannot wait for this upload; it may still take effect")


def start(work: Callable[[], object], *, daemon: bool = True, name: str = "objstore") -> bool:
    """Start a thread at this level. That fails at the process's limit, and during its exit."""
    thread = threading.Thread(None, _context_at(level()).run, name, (work,), daemon=daemon)
    # A finalizer can also interrupt the thread before its target runs.
    vars(thread)["_bootstrap"] = partial(_context_at(level()).run, thread._bootstrap)  # type: ignore[attr-defined]
    with suppress(RuntimeError):
        if not sys.is_finalizing():  # before Python 3.12, the start would hang
            thread.start()
            return True
    return False


def detach(work: Callable[[], object], *, daemon: bool = True) -> None:
    """Start work on its own thread. If none can start, do it here."""
    if not start(work, daemon=daemon):
        apart(work)


def apart(work: Callable[[], object]) -> None:
    """Do work on this thread, but without the deadline and the cancellation of its call."""
    task = _context_at(level()).run(Task, work)
    task.execute()
    task.result()


def _context_at(number: int) -> Context:
    context = Context()
    context.run(_level.set, number)
    return context


def current_task() -> Task[object] | None:
    """Return the task that this thread works for. A finalizer's call is no part of it."""
    task = _current.task
    return task if task and level() <= task.level + 1 else None


def watch(interrupt: Callable[[], None]) -> None:
    """Have a function called when this thread's task is cancelled, or now if it has been."""
    task = current_task()
    if task and interrupt not in task.interrupts:
        task.interrupts.add(interrupt)
        if task.cancelled:
            interrupt()


def check() -> None:
    """Raise if this thread's task is cancelled. Waits that belong to no job poll this."""
    if (task := current_task()) and task.cancelled:
        raise CancelledError


def stop(tasks: Collection[Task[object]]) -> None:
    """Cancel tasks and wait for them. A further interrupt is raised only after that."""
    errors: list[BaseException] = []
    while True:
        try:
            for task in tasks:
                task.cancel()
                task.start()
            for task in tasks:
                task.wait()
            break
        except BaseException as error:  # noqa: BLE001 - raised below
            errors = [error]
    for task in tasks:
        errors += [error for error in task.errors if isinstance(error, RevocationError)]
        task.errors[:] = [CancelledError()]  # the tracebacks hold the caller's buffers
    if errors:
        raise errors.pop()


class Task(Generic[T_co]):
    """Work for a helper thread.

    The caller's side takes no lock, and stays correct if an exception ends it at any point.
    """

    def __init__(
        self, work: Callable[[], T_co], on_end: Callable[[], object] | None = None
    ) -> None:
        self.level = level()
        self.cancelled = False
        self.interrupts: set[Callable[[], None]] = set()
        self.errors: list[BaseException] = []
        context = copy_context()
        context.run(caller.current.set, None)
        self._work = [lambda: context.run(work)]
        self._on_end = on_end
        self._results: list[T_co] = []
        self._claim: dict[str, object] = {}
        self._pid = os.getpid()
        self._ended = False
        self.news: SimpleQueue[None] = SimpleQueue()  # An item wakes the thread that waits.

    def start(self) -> None:
        """Pass the task to a helper. If there can be none, do it here. It runs only once."""
        with suppress(RuntimeError):
            if not sys.is_finalizing():  # then all other threads have stopped
                _take_helper().put(self)
                return
        self.execute()

    def execute(self, before_end: Callable[[], object] = lambda: None) -> None:
        if self._claim.setdefault("thread", token := object()) is not token:
            before_end()
            return
        outer, _current.task = _current.task, self
        try:
            self._results.append(self._work.pop()())
        except BaseException as error:  # noqa: BLE001 - `result` raises it
            self.errors.append(error)
        _current.task = outer
        self.interrupts = set()
        before_end()
        self._ended = True
        self.news.put(None)
        if self._on_end:
            self._on_end()

    def cancel(self) -> None:
        """Make the work end at its next wait."""
        self.cancelled = True
        for interrupt in self.interrupts.copy():
            Task(interrupt).start()  # it takes a job's lock, and may wait

    def wait(self, seconds: float = math.inf, meanwhile: Callable[[], object] = bool) -> bool:
        """Report whether the task has ended."""
        while not self._ended and seconds > 0:
            seconds -= POLL_SECONDS
            try:
                self.news.get(timeout=POLL_SECONDS)
            except Empty:
                if self._pid != os.getpid():
                    self.errors.append(RuntimeError("a signal handler forked during this call"))
                    self._ended = True
            meanwhile()
        return self._ended

    def result(self) -> T_co:
        """Return or raise the outcome of a task that has ended, once."""
        if self.errors:
            raise self.errors.pop()
        return self._results.pop()


def _take_helper() -> SimpleQueue[Task[object]]:
    with suppress(IndexError):
        return _idle[level()].pop()
    inbox: SimpleQueue[Task[object]] = SimpleQueue()
    # Thread.start would take a lock, and wait for the thread.
    _thread.start_new_thread(_context_at(level() + 1).run, (_serve, inbox, level()))
    return inbox


def _serve(inbox: SimpleQueue[Task[object]], number: int) -> None:
    """Be a helper. Reusing the thread makes a handover ten times cheaper."""
    idle = _idle[number]
    while True:
        try:
            inbox.get(timeout=_IDLE_SECONDS).execute(partial(idle.append, inbox))
        except Empty:
            with suppress(ValueError):  # a caller has just taken this helper
                idle.remove(inbox)
                return
