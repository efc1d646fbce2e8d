"""Runs the program's own code on the thread that called the package.

The main thread hands its work over, and may hold a reentrant lock while it waits. Suppose that a
`progress` callback takes the same lock. On the helper, it would wait for the main thread forever.
So the helper sends such code back as an *errand*, which the waiting main thread runs.

An errand keeps the level of the thread that sent it. That thread may hold the locks of its lane, so
a signal handler that interrupts the errand must use the next one. A handler that comes just before
the errand uses the same lane, and so its calls run all waiting errands too.
"""

from __future__ import annotations

import os
import threading
import warnings
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar, copy_context
from queue import Empty, SimpleQueue
from typing import Generic, TypeVar

from ..errors import FallbackWarning

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

POLL_SECONDS = 0.05  # a signal that arrives just before a wait does not end it


class Caller:
    """The main thread during one call."""

    news: SimpleQueue[None]  # An item wakes it.
    is_waiting = True


current: ContextVar[Caller | None] = ContextVar("objstore_caller", default=None)
_errands: list[_Errand[object]] = []
os.register_at_fork(after_in_child=_errands.clear)


def is_main_thread() -> bool:
    return threading.get_ident() == threading.main_thread().ident


def bind(work: Callable[[], T], caller: Caller | None) -> Callable[[], T]:
    """Return work for another thread, whose errands go to this caller."""

    def bound() -> T:
        outer = current.get()
        current.set(None if is_main_thread() else caller)  # it then does the work itself
        try:
            return work()
        finally:
            current.set(outer)

    return bound


def ask(work: Callable[[], T], otherwise: Callable[[], T] | None = None) -> T:
    """Run the program's code. If its caller has been interrupted or has left, run `otherwise` here.

    The default for that is the work itself.
    """
    if (caller := current.get()) is None:
        return work()
    errand = _Errand(work, caller)
    _errands.append(errand)
    try:
        caller.news.put(None)
        errand.wait()
    finally:
        _errands.remove(errand)
    if errand.errors:
        raise errand.errors.pop()
    return errand.results.pop() if errand.results else (otherwise or work)()


def warn_of_fallback(message: str) -> None:
    """The program may show warnings with code of its own."""

    def warn() -> None:
        warnings.warn(message, FallbackWarning, stacklevel=1)

    ask(warn)


def run_errands() -> None:
    """Only the main thread calls this. It takes no lock, and may be interrupted at any point."""
    for errand in _errands.copy():
        if errand.caller.is_waiting:
            errand.context.copy().run(errand.run)


class _Errand(Generic[T_co]):
    def __init__(self, work: Callable[[], T_co], caller: Caller) -> None:
        self.caller = caller
        self.context = copy_context()
        self.context.run(current.set, None)
        self.results: list[T_co] = []
        self.errors: list[Exception] = []
        self._unclaimed = iter([work])
        self._ended: SimpleQueue[None] = SimpleQueue()

    def run(self) -> None:
        work = None
        try:
            for work in self._unclaimed:
                self.results.append(work())
        except Exception as error:
            if work is None or self.results:  # A signal handler has raised it.
                raise
            self.errors.append(error)
        finally:
            if work is not None:
                self._ended.put(None)

    def wait(self) -> None:
        while self.caller.is_waiting:
            with suppress(Empty):
                return self._ended.get(timeout=POLL_SECONDS)
        return None
