"""Lets a logging handler upload, although the threads that serve its call may log too.

A handler holds its lock while it emits a record. If it uploads that record, a thread of ours may
meanwhile run botocore, s3fs or a finalizer, log something, and wait for that lock forever. So while
a handler's call runs, a filter takes such records aside before they reach the lock. The handler
gets them on its own thread when the call has ended, as if that thread had done all the work.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from contextvars import ContextVar
from typing import TypeVar

T = TypeVar("T")

_MAX_RECORDS = 1000  # The oldest are dropped. A request logs about 60 at the level DEBUG.

# The tasks of helpers and of fsspec's event loop inherit this.
_in_handlers_call = ContextVar("objstore_in_handlers_call", default=False)


def held() -> list[logging.Handler]:
    """Return the handlers whose lock this thread holds. Neither fact has a public source."""
    handlers = []
    for reference in vars(logging)["_handlerList"].copy():
        try:  # PyTorch alone creates 45 handlers, and `suppress` would triple the cost.
            if (handler := reference()).lock._is_owned():
                handlers.append(handler)
        except AttributeError:  # The handler is gone, or has no such lock.
            continue
    return handlers


def spare(handler: logging.Handler, work: Callable[[], T], is_ours: Callable[[], object]) -> T:
    """Do work for a held handler. `is_ours` reports whether a thread is inside the package."""
    records: deque[logging.LogRecord] = deque(maxlen=_MAX_RECORDS)

    def take_aside(record: logging.LogRecord) -> bool:
        if not (_in_handlers_call.get() or is_ours()):
            return True
        records.append(record)
        return False

    token = _in_handlers_call.set(True)
    try:
        handler.addFilter(take_aside)  # It comes last, so the program's filters have been applied.
        return work()
    finally:
        handler.removeFilter(take_aside)
        _in_handlers_call.reset(token)
        while records:
            handler.emit(records.popleft())
