"""Tells a file's finalizer that a signal or a crash has unwound the code that held the file.

If Ctrl-C ends `json.dump(state, fs.open(path, "w"))`, the traceback keeps the file alive. Its
finalizer runs only when the exception is freed, and then cannot see it. So while a file is open for
writing, this module wraps the Python signal handlers and the hook for threads' uncaught exceptions.
It tracks such an exception until the frames that it has unwound have released their variables.

The main thread's uncaught exception needs no hook, because it lives until the interpreter exits.
"""

from __future__ import annotations

import inspect
import itertools
import signal
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from traceback import walk_stack, walk_tb
from types import FrameType
from typing import NamedTuple

from . import libc

_TRACKER = "_objstore_tracker"
# Terminals, schedulers and timeouts stop a job with these.
_SIGNALS = (
    *(signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT),
    *(signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM, signal.SIGXCPU),
)
_RESUMABLE = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


class Cause(NamedTuple):
    name: str
    thread: int
    is_silent: bool  # the process could still exit with status 0


next_serial = itertools.count().__next__  # orders files and exceptions
_watched: set[int] = set()  # the serial numbers of open files
_tracked: dict[int, Cause] = {}  # by serial number


def watch(serial: int) -> None:
    """Track exceptions until `unwatch`. A signal handler that is installed later is missed."""
    _watched.add(serial)
    if threading.current_thread() is threading.main_thread():
        for number in _SIGNALS:
            handler = signal.getsignal(number)
            if callable(handler) and not isinstance(handler, _SignalHandler):
                libc.replace_python_handler(number, _SignalHandler(handler))
    elif not isinstance(threading.excepthook, _ThreadHook):
        threading.excepthook = _ThreadHook(threading.excepthook)


def unwatch(serial: int) -> None:
    _watched.discard(serial)
    if not _watched and threading.current_thread() is threading.main_thread():
        for number in _SIGNALS:
            if isinstance(handler := signal.getsignal(number), _SignalHandler):
                libc.replace_python_handler(number, handler.wrapped)


def cause_since(serial: int) -> Cause | None:
    """Return an exception of this thread that is newer than the file, and is still tracked."""
    newer = [cause for number, cause in _tracked.copy().items() if number > serial]
    return next((cause for cause in newer if cause.thread == threading.get_ident()), None)


def is_tracked(error: BaseException) -> bool:
    return _TRACKER in vars(error)


def is_successful_exit(error: BaseException | None) -> bool:
    return isinstance(error, SystemExit) and error.code in (None, 0)


class _Tracker:
    """An attribute of the exception, and therefore freed just before its traceback."""

    def __init__(
        self, error: BaseException, stack: Iterable[tuple[FrameType, int]], *, is_silent: bool
    ) -> None:
        self._serial = next_serial()
        # Clearing a suspended generator would close it.
        self._frames = [frame for frame, _ in stack if not frame.f_code.co_flags & _RESUMABLE]
        _tracked[self._serial] = Cause(type(error).__name__, threading.get_ident(), is_silent)

    def __del__(self) -> None:
        for frame in self._frames:
            with suppress(RuntimeError):  # it has caught the exception, and is still running
                frame.clear()
        del _tracked[self._serial]

    def __reduce__(self) -> tuple[object, ...]:
        return tuple, ()  # the exception must stay picklable


class _SignalHandler:
    def __init__(self, wrapped: Callable[[int, FrameType | None], object]) -> None:
        self.wrapped = wrapped

    def __call__(self, number: int, frame: FrameType | None) -> None:
        try:
            self.wrapped(number, frame)
        except (KeyboardInterrupt, SystemExit) as error:
            stack = walk_stack(frame) if frame else ()
            vars(error)[_TRACKER] = _Tracker(error, stack, is_silent=is_successful_exit(error))
            raise


class _ThreadHook:
    def __init__(self, wrapped: Callable[[threading.ExceptHookArgs], object]) -> None:
        self._wrapped = wrapped

    def __call__(self, crash: threading.ExceptHookArgs) -> None:
        error = crash.exc_value
        if _watched and isinstance(error, Exception):
            vars(error)[_TRACKER] = _Tracker(error, walk_tb(crash.exc_traceback), is_silent=True)
        self._wrapped(crash)
