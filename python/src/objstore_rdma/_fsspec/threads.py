"""Runs blocking transfers for coroutines, and stops them when their caller has gone.

After Ctrl-C, fsspec leaves its coroutine running. An abandoned upload would then read a buffer
that the program changes, or replace the emergency checkpoint that it saves next. So an interrupted
call tells its transfers to stop, and ends only when they have.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import wraps
from typing import ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")
Check = Callable[[], None]  # raises if the transfer should stop


class _Call:
    """The transfers of one synchronous call."""

    def __init__(self) -> None:
        self.stopped = False
        self._changed = threading.Condition()
        self._running = 0

    @contextmanager
    def running(self) -> Iterator[None]:
        with self._changed:
            self._running += 1
        try:
            yield
        finally:
            with self._changed:
                self._running -= 1
                self._changed.notify()

    def stop(self) -> None:
        with self._changed:
            self.stopped = True
            self._changed.wait_for(lambda: self._running == 0)


_call: ContextVar[_Call | None] = ContextVar("objstore_call", default=None)


def interruptible(method: Callable[P, T]) -> Callable[P, T]:
    """Wrap a synchronous method. The tasks that it starts inherit its context."""

    @wraps(method)
    def wrapper(*args: P.args, **kwargs: P.kwargs) -> T:
        call = _Call()
        token = _call.set(call)
        try:
            return method(*args, **kwargs)
        finally:
            call.stop()
            _call.reset(token)

    return wrapper


async def in_thread(transfer: Callable[[Check], T]) -> T:
    """Run a transfer on its own thread. An executor would refuse a save from an exit handler."""
    call, cancelled = _call.get() or _Call(), False
    result: Future[T] = Future()

    def check() -> None:
        if cancelled or call.stopped:
            raise InterruptedError("the call was cancelled")

    def run() -> None:
        with call.running():
            try:
                check()
                result.set_result(transfer(check))
            except Exception as error:  # noqa: BLE001 - the coroutine raises it
                result.set_exception(error)
            except BaseException as error:  # noqa: BLE001 - it would stop the shared event loop
                result.set_exception(InterruptedError(f"a callback raised {error!r}"))

    try:
        threading.Thread(target=run, name="objstore").start()
    except RuntimeError:  # no more threads
        run()
    done = asyncio.wrap_future(result)
    try:
        return await asyncio.shield(done)
    except asyncio.CancelledError:
        cancelled = True
        with suppress(Exception):
            await asyncio.shield(done)
        raise
