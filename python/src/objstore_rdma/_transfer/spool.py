"""Keeps the writes to one upload in order, and decides whether it is stored."""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable, Sequence
from functools import partial
from typing import Generic, Literal, Protocol, TypeGuard, TypeVar

from .._buffers.memory import Memory
from .._threads import handover

T_co = TypeVar("T_co", covariant=True)
Failure = Literal["was aborted", "has failed"]
State = Literal["is open", "is being committed", "is committed", "belongs to the parent process"]

_SHORT_BYTES = 256 << 10  # a copy of this size costs as much as a handover
# This also spares a small file the upload's part buffer, which occupies whole huge pages.
_COLLECTED_BYTES = 2 << 20
_JOINED_BYTES = 32 << 10  # pieces that are shorter on average are cheaper to join


class Sink(Protocol[T_co]):
    """An upload that is invisible until its commit. It serves one thread at a time."""

    def write(self, pieces: Sequence[Memory]) -> None: ...

    def commit(self, last: Sequence[Memory]) -> T_co: ...

    def abort(self) -> None: ...


class ClosedError(ValueError):
    """The upload is no longer open."""


def fail_clean_exit(error: BaseException | None, name: str) -> None:
    """Give status 1 to a `sys.exit(0)` for which an upload is discarded.

    Storing the upload is no option: a SIGTERM handler that exits with 0 would put half a file over
    the good one. Python prints a `code` that is text, and exits with 1.
    """
    if isinstance(error, SystemExit) and error.code in (0, None):
        error.code = (
            f"objstore discards what was written to {name!r}: sys.exit cut its writing short; "
            "to keep it, exit after its `with` block"
        )


def _disown_all() -> None:
    for spool in _spools:
        spool.state = "belongs to the parent process"


_spools: weakref.WeakSet[Spool[object]] = weakref.WeakSet()
os.register_at_fork(after_in_child=_disown_all)


def _is_short(data: object) -> TypeGuard[bytearray | memoryview]:
    """Only plain bytes may skip the checks of Memory.of."""
    if isinstance(data, memoryview):
        return data.format == "B" and data.strides == (1,) and len(data) <= _SHORT_BYTES
    return isinstance(data, bytearray) and len(data) <= _SHORT_BYTES


class Spool(Generic[T_co]):
    """The front of a Sink, for any thread, signal handler or finalizer.

    A handler may write to a log, or close it, in the middle of another write. So a short write only
    appends to a list, and all else takes a *turn* on another thread than the main one. Every write
    that has returned is therefore in the object, whole and in order. If a turn fails, the upload is
    aborted, so an object never lacks a piece. A forked child cannot touch its parent's upload.
    """

    def __init__(
        self, sink: Sink[T_co], name: str, level: int | None, is_needed: Callable[[], bool] = bool
    ) -> None:
        """`level` is where the sink was opened, or None if its first turn opens it.

        `is_needed` reports whether the sink may wait for the current thread.
        """
        self.state: State | Failure = "is open"
        self._name = name
        self._level = level
        self._is_needed = is_needed
        self._pieces: list[bytes] = []
        self._collected = 0  # roughly their size
        self._lock = threading.Lock()  # held for a turn; it guards the fields below
        self._holder: tuple[int, handover.Task[object] | None] | None = None
        self._result: list[T_co] = []
        self._sinks = [sink]  # until it is aborted
        _spools.add(self)

    def refusal(self) -> ClosedError:
        return ClosedError(f"the upload of {self._name!r} {self.state}; open a new one")

    def _check_open(self) -> None:
        if self.state != "is open":
            raise self.refusal()

    def write(self, data: object) -> int:
        """Append a buffer, which the caller may change on return."""
        self._check_open()
        if type(data) is not bytes or len(data) > _COLLECTED_BYTES:
            if not _is_short(data):
                return self._write_long(Memory.of(data, writable=False))
            data = bytes(data)
        self._pieces.append(data)
        self._check_open()  # the commit may have missed them
        self._collected += len(data)
        if self._collected > _COLLECTED_BYTES and not self._is_blocked():
            # Nobody can change these bytes, so an interrupt need not harm the upload.
            self._take_turn(self._send, cancels=False)
        return len(data)

    def _write_long(self, source: Memory) -> int:
        source.synchronize()
        if self._is_blocked():
            copy = Memory.allocate(source.size)
            copy.copy_from(source)
            self._pieces.append(bytes(copy.view))
        else:
            self._take_turn(partial(self._send, source))
        return source.size

    def commit(self) -> T_co:
        """Store the object. Further calls return the same result."""
        if self.state not in ("is being committed", "is committed"):
            self._check_open()
        self._take_turn(self._commit)
        return self._result[0]

    def abort(self, state: Failure) -> None:
        """Drop the upload, unless its commit has begun."""
        if self.state != "is open":
            return
        self.state = state
        if (holder := self._holder) and holder[1]:
            holder[1].cancel()
        self._take_turn(lambda: None, cancels=False)

    def _is_blocked(self) -> bool:
        """Report whether this is a finalizer, on a thread that a turn may have to wait for."""
        holder = self._holder
        if holder and holder[0] == threading.get_ident():
            return True
        return (self._level is not None and handover.level() > self._level) or self._is_needed()

    def _take_turn(self, work: Callable[[], None], *, cancels: bool = True) -> None:
        run: Callable[[Callable[[], None]], object] = partial(handover.run, cancels=cancels)
        if self._is_blocked():
            run = handover.run_aside if cancels else handover.start
        self._level = handover.level() if self._level is None else self._level
        try:
            handover.at_level(self._level, partial(run, partial(self._turn, work)))
        except SystemExit as error:  # A signal handler has interrupted the turn.
            if self.state == "has failed":
                fail_clean_exit(error, self._name)
            raise

    def _turn(self, work: Callable[[], None]) -> None:
        holder = threading.get_ident(), handover.current_task()
        while not self._lock.acquire(timeout=handover.POLL_SECONDS):
            handover.check()
        try:
            self._holder = holder
            work()
        except BaseException as error:
            if self.state in ("is open", "is being committed"):
                self.state = "has failed"
            elif isinstance(error, handover.CancelledError):  # by `abort`
                raise self.refusal() from None
            raise
        finally:
            try:
                if self.state in ("was aborted", "has failed") and self._sinks:
                    self._sinks.pop().abort()
            finally:
                self._holder = None
                self._lock.release()

    def _send(self, *more: Memory) -> None:
        self._check_open()
        self._sinks[0].write([*self._take(), *more])

    def _commit(self) -> None:
        if not self._result:
            self._check_open()
            self.state = "is being committed"
            self._result.append(self._sinks[0].commit(self._take()))
            self.state = "is committed"

    def _take(self) -> list[Memory]:
        self._collected = 0
        pieces = self._pieces.copy()
        del self._pieces[: len(pieces)]
        if sum(map(len, pieces)) < len(pieces) * _JOINED_BYTES:
            pieces = [b"".join(pieces)]
        return [Memory.of(piece, writable=False) for piece in pieces]
