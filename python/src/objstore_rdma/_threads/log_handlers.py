"""Lets a logging handler upload, although its call may log too.

A handler holds its lock while it emits a record. If it uploads that record, a thread of ours may
meanwhile run botocore, s3fs or a finalizer, log something, and wait for that lock forever. On the
handler's own thread it is no better: a MemoryHandler that gets a record during its flush flushes
again, and loses or repeats the program's records.

So no record of ours reaches a handler during that handler's call. A filter sets them aside, and a
new thread delivers them once the lock is free. What the S3 libraries log below WARNING is dropped,
because each upload of such a record would cause more.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from typing import TypeVar

T = TypeVar("T")

_MAX_RECORDS = 1000  # For each call. The oldest are dropped.
_LIBRARIES = ("aiobotocore", "asyncio", "boto3", "botocore", "fsspec", "s3fs", "urllib3")

# The tasks of helpers and of fsspec's event loop inherit this.
_is_serving = ContextVar("objstore_serves_a_handler", default=False)
_is_delivering = ContextVar("objstore_delivers_records", default=False)


def is_serving() -> bool:
    """Report whether this is a handler's call.

    Such a call must not wait for another thread's setup or sign-in. That thread may have logged
    before the call began, and so be waiting for the handler.
    """
    return _is_serving.get()


def bind(work: Callable[[], T]) -> Callable[[], T]:
    """Return work for a new thread, which belongs to this call."""
    value = is_serving()

    def bound() -> T:
        _is_serving.set(value)
        return work()

    return bound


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


def spare(work: Callable[[], T], is_ours: Callable[[], object] = bool) -> T:
    """Do work, perhaps for a handler. `is_ours` reports whether a thread is inside the package."""
    for handler in held():
        work = partial(_spare, handler, work, is_ours)
    return work()


def log(level: int, message: str, *arguments: object) -> None:
    """Log as the package, which a handler may have called."""
    spare(partial(logging.getLogger("objstore_rdma").log, level, message, *arguments))


def _spare(handler: logging.Handler, work: Callable[[], T], is_ours: Callable[[], object]) -> T:
    records: deque[logging.LogRecord] = deque(maxlen=_MAX_RECORDS)

    def set_aside(record: logging.LogRecord) -> bool:
        if not (is_serving() or is_ours()):
            return True
        if record.levelno >= logging.WARNING or record.name.partition(".")[0] not in _LIBRARIES:
            records.append(record)
        return False

    outer = _is_serving.get()
    _is_serving.set(True)
    try:
        handler.addFilter(set_aside)  # It comes last, so the program's filters have been applied.
        return work()
    finally:
        handler.removeFilter(set_aside)
        _is_serving.set(outer)
        # Every upload may cause the same warning, and the exit would stop a thread with the lock.
        if records and not _is_delivering.get() and threading.main_thread().is_alive():
            deliver = partial(_deliver, handler, records)
            with suppress(RuntimeError):  # The process has too many threads.
                threading.Thread(None, deliver, "objstore-log", daemon=False).start()


def _deliver(handler: logging.Handler, records: Sequence[logging.LogRecord]) -> None:
    _is_delivering.set(True)
    handler.acquire()
    try:
        for record in list(records):
            handler.emit(record)
    finally:
        handler.release()
