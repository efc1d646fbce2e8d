"""Runs blocking transfers for coroutines, and stops them when their caller has gone.

After Ctrl-C, fsspec leaves its coroutine running. An abandoned upload would then read a buffer
that the program changes, or replace the emergency checkpoint that it saves next. So an interrupted
call tells its transfers to stop, and ends only when they have.
"""

from __future__ import annotations

import asyncio
import inspect
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from contextvars import ContextVar, copy_context
from functools import wraps
from typing import ParamSpec, TypeVar, cast

from fsspec.asyn import AsyncFileSystem

from .._threads import handover

P = ParamSpec("P")
T = TypeVar("T")


class _Call:
    """The transfers of one synchronous call."""

    def __init__(self) -> None:
        self.stopped = False
        self.tasks: set[handover.Task[object]] = set()


_call: ContextVar[_Call] = ContextVar("objstore_call")


def is_on_loop(fs: AsyncFileSystem) -> bool:
    running = cast("object | None", asyncio._get_running_loop())
    return running is not None and running is fs.loop


def hand_over_methods(fs: AsyncFileSystem) -> None:
    """Make all synchronous calls of a file system interruptible."""
    for name in dir(fs):
        method = vars(fs).get(name, getattr(type(fs), name, None))  # this runs no property
        wraps_coroutine = inspect.iscoroutinefunction(getattr(method, "__wrapped__", None))
        if wraps_coroutine and not inspect.iscoroutinefunction(method):
            setattr(fs, name, interruptible(fs, getattr(fs, name)))
    walk = fs.walk

    @wraps(walk)
    def walk_in_steps(*args: object, **kwargs: object) -> Iterator[object]:
        steps = walk(*args, **kwargs)
        yield from iter(interruptible(fs, lambda: next(steps, None)), None)

    fs.walk = walk_in_steps


def interruptible(fs: AsyncFileSystem, method: Callable[P, T]) -> Callable[P, T]:
    """Wrap a method that waits for the event loop. The tasks that it starts inherit its context.

    That wait takes locks which the loop needs, so the main thread must not do it either.
    """

    @wraps(method)
    def wrapper(*args: P.args, **kwargs: P.kwargs) -> T:
        if is_on_loop(fs):
            return method(*args, **kwargs)  # which refuses to wait there
        if sys.is_finalizing():  # s3fs would hang
            raise RuntimeError("fsspec has stopped with the interpreter; use atexit or a Client")
        call = _Call()

        def work() -> T:
            context = copy_context()
            context.run(_call.set, call)
            return context.run(method, *args, **kwargs)

        try:
            return handover.run(work, cancels=False)
        except BaseException:
            call.stopped = True
            handover.stop(call.tasks.copy())
            raise

    return wrapper


async def in_thread(transfer: Callable[[], T]) -> T:
    """Run a transfer on a helper thread. An executor would refuse a save from an exit handler."""
    call, loop, ended = _call.get(_Call()), asyncio.get_running_loop(), asyncio.Event()

    def wake() -> None:
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(ended.set)

    task = handover.Task(transfer, wake)
    call.tasks.add(task)
    if call.stopped:
        task.cancel()
    task.start()
    try:
        await ended.wait()
    except asyncio.CancelledError:
        task.cancel()
        await ended.wait()
        raise
    finally:
        call.tasks.discard(task)
    try:
        return task.result()
    except (KeyboardInterrupt, SystemExit) as error:  # it would stop the shared event loop
        raise InterruptedError(f"a callback raised {error!r}") from None
