"""Two operations on the process for which Python has no function."""

from __future__ import annotations

import ctypes
from collections.abc import Callable
from signal import signal
from types import FrameType

_SIGACTION_BYTES = 256  # more than any platform's struct sigaction

_libc = ctypes.CDLL(None)


def replace_python_handler(number: int, handler: Callable[[int, FrameType | None], object]) -> None:
    """Do as signal.signal, but keep a C handler that a library has put in front of Python's."""
    action = ctypes.create_string_buffer(_SIGACTION_BYTES)
    saved = _libc.sigaction(number, None, action) == 0
    signal(number, handler)
    if saved:
        _libc.sigaction(number, action, None)


def fail_at_exit() -> None:
    """Make the exit status 1, once Python has finished."""
    register = _libc["__cxa_atexit"]  # the last one runs first
    register(_libc["_exit"], ctypes.c_void_p(1), None)
    register(_libc["fflush"], None, None)
