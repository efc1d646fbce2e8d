"""The time by which a call must end.

No timer ends a call from outside. Each Job copies its caller's deadline, and shortens every
wait to it. A late call thus unwinds like any failed one: it hangs up, revokes its keys, and raises.
"""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import timedelta
from typing import Generic, SupportsFloat, TypeVar

from ._threads import caller, handover, log_handlers
from .errors import DeadlineError

T = TypeVar("T")

_MAX_SECONDS = 1e9  # more than this is a point in time, passed by mistake


@dataclass(frozen=True, order=True)
class Deadline:
    at: float  # monotonic
    seconds: float

    @property
    def is_set(self) -> bool:
        return self.at < math.inf

    def remaining(self) -> float:
        return max(0, self.at - time.monotonic())

    def check(self) -> None:
        if not self.remaining():
            raise DeadlineError(f"the deadline of {self.seconds:g} s has passed")

    def socket_timeout(self, seconds: float) -> float:
        """Shorten a timeout. If no time is left, raise what the socket would."""
        if remaining := self.remaining():
            return min(seconds, remaining)
        raise TimeoutError("timed out")


NEVER = Deadline(math.inf, math.inf)
current = ContextVar("objstore_deadline", default=NEVER)
# A worker that is forked within a block never leaves it.
os.register_at_fork(after_in_child=lambda: current.set(NEVER))


@contextmanager
def deadline(seconds: SupportsFloat | timedelta | None) -> Iterator[None]:
    """Make the calls in a `with` block raise DeadlineError once `seconds` have passed.

    This covers all clients, in this thread or asyncio task. None sets no limit, and an inner block
    cannot extend an outer one. An upload stream has the deadline under which it was opened.
    """
    if isinstance(seconds, timedelta):
        seconds = seconds.total_seconds()
    if seconds is not None and not hasattr(seconds, "__float__"):
        raise TypeError(f"the deadline is {seconds!r}; expected seconds from now, such as 0.5")
    length = math.inf if seconds is None else float(seconds)
    if math.isnan(length) or _MAX_SECONDS < length < math.inf:
        raise ValueError(f"the deadline is {length}; expected seconds from now, such as 0.5")
    outer = current.get()
    current.set(min(outer, Deadline(time.monotonic() + length, length)))
    try:
        yield
    finally:
        current.set(outer)


class SharedStep(Generic[T]):
    """A step that has no timeout, such as a DNS lookup or a user's `credentials` function.

    Callers that have a deadline or can be cancelled wait for one thread, which goes on after they
    have given up. So the step succeeds eventually, even if it takes longer than every deadline.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._running: Future[T] | None = None

    def run(self, step: Callable[[], T], limit: Deadline) -> T:
        if not (limit.is_set or handover.current_task()):
            return step()
        return (SharedStep[T]() if log_handlers.is_serving() else self)._share(step, limit)

    def _share(self, step: Callable[[], T], limit: Deadline) -> T:
        with self._lock:
            starts = self._running is None
            future = self._running = self._running or Future()

        def work() -> None:
            try:
                try:
                    result = step()
                finally:
                    self._running = None
                future.set_result(result)
            except BaseException as error:  # noqa: BLE001 - the callers raise it
                future.set_exception(error)

        if starts:
            # A caller with a deadline must not run a step that may hang.
            bound = caller.bind(work, None if limit.is_set else caller.current.get())
            handover.detach(log_handlers.bind(bound))
        while not wait([future], min(limit.remaining(), handover.POLL_SECONDS)).done:
            limit.check()
            handover.check()
        return future.result()
