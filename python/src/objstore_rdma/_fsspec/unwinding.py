"""Tells a file's finalizer that a signal or a crash has unwound the code that held the file.

If Ctrl-C ends `json.dump(state, fs.open(path, "w"))`, the traceback keeps the file alive. Its
finalizer runs only when the exception is freed, and then cannot see it. So while a file is open for
writing, this module wraps the Python signal handlers and the hook for threads' uncaught exceptions.
It tracks such an exception until the frames that it has unwound have released their variables.

The program must not notice: asyncio, for one, handles Ctrl-C only if it finds Python's default
handler. So signal.getsignal and signal.signal are wrapped too, and return the program's handlers.

The main thread's uncaught exception needs no hook, because it lives until the interpreter exits.
"""

from __future__ import annotations

import gc
import inspect
import itertools
import signal
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterable
from contextlib import suppress
from traceback import walk_stack, walk_tb
from types import FrameType
from typing import NamedTuple

from . import libc

_Handler = Callable[[int, FrameType | None], object]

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
    is_failing_exit: bool

    @classmethod
    def of(cls, error: BaseException) -> Cause:
        return cls(type(error).__name__, threading.get_ident(), is_failing_exit(error))


next_serial = itertools.count().__next__  # orders files and exceptions
_watched: set[int] = set()  # the IDs of open files
tracked: dict[int, Cause] = {}  # by serial number
# The collector moves its latest phase to the end. A callback in Python could swallow Ctrl-C.
_gc_phases = OrderedDict.fromkeys(("start", "stop"))
_get_handler, _set_handler = signal.getsignal, signal.signal


class _State:
    hooked = False
    last_ctrl_c = -1  # a serial number
    releasing = False  # a tracked exception is being freed


def watch(file_id: int) -> None:
    """Track exceptions until `unwatch`."""
    _watched.add(file_id)
    if not _State.hooked:
        _State.hooked = True
        gc.callbacks.append(_gc_phases.move_to_end)  # type: ignore[arg-type]
        vars(signal).update(getsignal=_getsignal, signal=_signal)
    if threading.current_thread() is threading.main_thread():
        for number in _SIGNALS:
            handler = _get_handler(number)
            if callable(handler) and not isinstance(handler, _SignalHandler):
                libc.replace_python_handler(number, _SignalHandler(handler))
    elif not isinstance(threading.excepthook, _ThreadHook):
        threading.excepthook = _ThreadHook(threading.excepthook)


def unwatch(file_id: int) -> None:
    _watched.discard(file_id)
    if not _watched and threading.current_thread() is threading.main_thread():
        for number in _SIGNALS:
            if isinstance(handler := _get_handler(number), _SignalHandler):
                libc.replace_python_handler(number, handler.wrapped)


def cause_since(serial: int) -> Cause | None:
    """Return an exception of this thread that is newer than the file, and is still tracked."""
    newer = [cause for number, cause in tracked.copy().items() if number > serial]
    return next((cause for cause in newer if cause.thread == threading.get_ident()), None)


def is_releasing() -> bool:
    return _State.releasing


def is_collecting() -> bool:
    """Report whether the garbage collector has called us, at some unrelated point."""
    return list(_gc_phases)[-1] == "start"


def ctrl_c_since(serial: int) -> bool:
    return _State.last_ctrl_c > serial


def is_tracked(error: BaseException) -> bool:
    return _TRACKER in vars(error)


def is_successful_exit(error: BaseException | None) -> bool:
    return isinstance(error, SystemExit) and error.code in (None, 0)


def is_failing_exit(error: BaseException) -> bool:
    return isinstance(error, SystemExit) and not is_successful_exit(error)


def _getsignal(signalnum: int) -> object:
    return _unwrap(_get_handler(signalnum))


def _signal(signalnum: int, handler: _Handler | int | None) -> object:
    if _watched and signalnum in _SIGNALS and callable(handler):
        handler = _SignalHandler(handler)
    return _unwrap(_set_handler(signalnum, handler))


def _unwrap(handler: object) -> object:
    return handler.wrapped if isinstance(handler, _SignalHandler) else handler


class _Tracker:
    """An attribute of the exception, and therefore freed just before its traceback."""

    def __init__(self, error: BaseException, stack: Iterable[tuple[FrameType, int]]) -> None:
        self._serial = next_serial()
        # Clearing a suspended generator would close it.
        self._frames = [frame for frame, _ in stack if not frame.f_code.co_flags & _RESUMABLE]
        tracked[self._serial] = Cause.of(error)

    def __del__(self) -> None:
        _State.releasing = True
        for frame in self._frames:
            with suppress(RuntimeError):  # it has caught the exception, and is still running
                frame.clear()
        del tracked[self._serial]
        _State.releasing = False

    def __reduce__(self) -> tuple[object, ...]:
        return tuple, ()  # the exception must stay picklable


class _SignalHandler:
    def __init__(self, wrapped: _Handler) -> None:
        self.wrapped = wrapped

    def __call__(self, number: int, frame: FrameType | None) -> None:
        if number == signal.SIGINT:
            _State.last_ctrl_c = next_serial()
        try:
            self.wrapped(number, frame)
        except BaseException as error:
            stack = walk_stack(frame) if frame else ()
            vars(error)[_TRACKER] = _Tracker(error, stack)
            raise


class _ThreadHook:
    def __init__(self, wrapped: Callable[[threading.ExceptHookArgs], object]) -> None:
        self._wrapped = wrapped

    def __call__(self, crash: threading.ExceptHookArgs) -> None:
        error = crash.exc_value
        if _watched and isinstance(error, Exception):
            vars(error)[_TRACKER] = _Tracker(error, walk_tb(crash.exc_traceback))
        self._wrapped(crash)
