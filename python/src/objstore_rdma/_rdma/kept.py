"""The memory keys of a buffer that stays registered between requests.

A request may have to revoke its key, and that would fail every other transfer that uses it. So a
key serves one request at a time, which can always revoke it at once. It also covers only a small
part of a large buffer, because registration takes time in proportion to the size.

The buffer starts with one key for each *slice* and rail. A request borrows the smallest idle key
that covers its bytes. There may be none: the slice's key is in use or revoked, or the bytes cross
into the next slice. The request then registers an *extra* key, which is saved too. Its range is
rounded outwards, so that even reads at ever new offsets soon stop registering.

Extra keys pin the same pages as the slices, but the kernel counts them against `ulimit -l` again.
"""

from __future__ import annotations

import os
import threading
import time
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from dataclasses import dataclass

from .._buffers.memory import Memory
from .._threads.handover import lane
from .._verbs import Rail, Region
from ..errors import RevocationError

_SLICES = 16  # a batch needs a request for each slice that it touches, and has 16 threads
_MIN_SLICE_BYTES = 64 << 20
_MAX_SLICE_BYTES = 1 << 30
_STEPS_PER_SLICE = 64  # extra keys are aligned at least to this fraction of a slice
_SCARCE_SECONDS = 60


@dataclass(eq=False)
class Key:
    """A region for the buffer's bytes from `start` to `end`."""

    rail: Rail
    start: int
    end: int
    region: Region
    extra: bool
    retired: bool = False  # it is closed instead of saved
    closed: bool = False

    @property
    def size(self) -> int:
        return self.end - self.start


class KeptBuffer:
    """Lends keys. Beyond `idle_bytes` of idle keys on a rail, it closes the least recently used."""

    def __init__(self, memory: Memory, idle_bytes: int) -> None:
        self.memory = memory
        self.lane = lane()
        even = _power_of_two(memory.size // _SLICES)
        self.slice_bytes = min(max(even, _MIN_SLICE_BYTES), _MAX_SLICE_BYTES)
        self._max_idle_bytes = idle_bytes
        self._pid = os.getpid()
        self._lock = threading.RLock()  # guards the fields below; a finalizer may call close
        self._keys: set[Key] = set()
        self._idle: defaultdict[Rail, OrderedDict[Key, None]] = defaultdict(OrderedDict)
        self._idle_by_slice: defaultdict[tuple[Rail, int], set[Key]] = defaultdict(set)
        self._idle_bytes: Counter[Rail] = Counter()
        self._scarce_until = 0.0
        self._closed = False

    def add_slice(self, rail: Rail, start: int, *, relaxed: bool) -> None:
        """Register the slice that begins at `start`."""
        key = self._register(rail, start, start + self.slice_bytes, relaxed=relaxed, extra=False)
        self.release(key, revoke=False)

    def acquire(self, rail: Rail, part: Memory, *, relaxed: bool) -> Key:
        """Return a key that covers the part. It must be passed to `release` once."""
        start = part.address - self.memory.address
        end = start + part.size
        with self._lock:
            covering = [k for k in self._idle_at(rail, start) if k.start <= start and end <= k.end]
            if key := min(covering, key=lambda key: (key.size, key.extra), default=None):
                self._take(key)
        if key:
            if key.region.relaxed == relaxed:
                return key
            self._close([key])
            return self._register(rail, key.start, key.end, relaxed=relaxed, extra=key.extra)
        if not self._is_scarce():
            finest = self.slice_bytes // _STEPS_PER_SLICE
            step = min(max(_power_of_two(part.size // 4), finest), self.slice_bytes)
            start, end = start - start % step, end + -end % step
        return self._register(rail, start, end, relaxed=relaxed, extra=True)

    def release(self, key: Key, *, revoke: bool) -> None:
        """Give a key back. With `revoke`, it is invalid afterwards."""
        if revoke:
            self._close_one(key)
            return
        surplus = []
        with self._lock:
            if key.retired or self._closed or (key.extra and self._is_scarce()):
                surplus.append(key)
            else:
                self._idle[key.rail][key] = None
                self._idle_at(key.rail, key.start).add(key)
                self._idle_bytes[key.rail] += key.size
            while self._idle_bytes[key.rail] > self._max_idle_bytes:
                surplus.append(next(iter(self._idle[key.rail])))
                self._take(surplus[-1])
        self._close(surplus)

    def shrink(self) -> list[Key]:
        """Retire and return the extra keys. For a while, new ones are neither rounded nor saved."""
        with self._lock:
            self._scarce_until = time.monotonic() + _SCARCE_SECONDS
            keys = [key for key in self._keys.copy() if key.extra]
        with suppress(
            RevocationError
        ):  # no node uses an idle key, and the caller has no part in it
            self._retire(keys)
        return keys

    def give_way(self) -> list[Key]:
        """Retire and return one idle key, or else all that are in use."""
        with self._lock:
            idle = [next(iter(keys)) for keys in self._idle.values() if keys]
            keys = idle[:1] or list(self._keys)
        self._retire(keys)
        return keys

    def registered_slice_bytes(self) -> int:
        """Return the size of the slices' keys, on all rails together."""
        return sum(key.size for key in self._keys.copy() if not key.extra)

    def close(self) -> None:
        """Close the idle keys now, and the others when their requests end."""
        if self._pid == os.getpid():  # a forked child may have inherited the lock in a locked state
            self._closed = True
            self._retire(self._keys.copy())

    def _is_scarce(self) -> bool:
        return time.monotonic() < self._scarce_until

    def _idle_at(self, rail: Rail, offset: int) -> set[Key]:
        return self._idle_by_slice[rail, offset // self.slice_bytes]

    def _take(self, key: Key) -> bool:
        """Remove a key from the idle ones, if it is among them. The caller holds the lock."""
        if key not in self._idle[key.rail]:
            return False
        del self._idle[key.rail][key]
        self._idle_at(key.rail, key.start).remove(key)
        self._idle_bytes[key.rail] -= key.size
        return True

    def _register(self, rail: Rail, start: int, end: int, *, relaxed: bool, extra: bool) -> Key:
        end = min(end, self.memory.size)
        part = self.memory.slice(start, end - start)
        region = rail.register(part, writable=True, relaxed=relaxed, lasting=True)
        key = Key(rail, start, end, region, extra)
        with self._lock:
            self._keys.add(key)
        return key

    def _retire(self, keys: Iterable[Key]) -> None:
        idle = []
        with self._lock:
            for key in keys:
                key.retired = True
                if self._take(key):
                    idle.append(key)
        self._close(idle)

    def _close(self, keys: Iterable[Key]) -> None:
        with ExitStack() as despite_errors:
            for key in keys:
                despite_errors.callback(self._close_one, key)

    def _close_one(self, key: Key) -> None:
        try:
            key.region.close()
        finally:
            key.closed = True
            with self._lock:
                self._keys.discard(key)


def _power_of_two(at_least: int) -> int:
    return 1 << max(0, at_least - 1).bit_length()
