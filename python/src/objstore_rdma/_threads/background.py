"""Threads that neither `close` nor the interpreter's exit waits for."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextvars import Context

_NAME = "objstore-ports"


def start(work: Callable[[], object]) -> bool:
    """Report whether a thread could start. None can at the process's limit, or during its exit."""
    try:
        threading.Thread(target=Context().run, args=(work,), name=_NAME, daemon=True).start()
    except RuntimeError:
        return False
    return True


def is_current() -> bool:
    return threading.current_thread().name == _NAME
