"""The memory keys of a buffer that Client.register keeps registered.

A request may have to revoke its key, and revoking a key fails every transfer that uses it. So each
rail has two kinds of key:

- A *private* key covers a part of the buffer and serves one request at a time, which can revoke it
  at once. Directly placed reads prefer one, because a single silent storage node makes many of them
  revoke. The key is registered on first use, and saved for the next read into the same part.
- The *shared* key covers the whole buffer and serves all other requests. A request that must revoke
  it first retires it, so that it gets no new user, and waits for the present ones. Until it has
  been replaced, new requests get private keys that are not saved.

Saved keys are bounded and never evicted, so every access pattern ends up registering nothing.
Private keys only avoid waits: all of them are given up when locked memory runs out.
"""

from __future__ import annotations

import os
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Literal, NamedTuple

from ._memory import Memory
from ._verbs import Rail, Region
from .errors import MemlockError, RDMAUnavailableError

_MAX_SAVED_SIZES = 2  # a rail's saved keys cover at most this multiple of the buffer's size
_MAX_KEYS = 1 << 16  # beyond this, none is saved


class _Slot(NamedTuple):
    """What a key is for. A slot has at most one key."""

    kind: Literal["shared", "saved", "single-use"]
    rail: Rail
    offset: int
    size: int
    thread: int = 0  # of a single-use key: two uploads may send the same bytes


@dataclass(eq=False)
class Key:
    """A region and its users. Once it is retired, its last user closes it."""

    slot: _Slot
    region: Region
    retired: bool
    users: int = 1


class KeptBuffer:
    """Lends keys to requests. `wait_seconds` must outlast any request."""

    def __init__(self, memory: Memory, wait_seconds: float) -> None:
        self.memory = memory
        self._wait_seconds = wait_seconds
        self._pid = os.getpid()
        self._changed = threading.Condition()  # guards the fields below, and those of the keys
        self._keys: dict[_Slot, Key | None] = {}  # None while it is being registered
        self._saved_bytes: Counter[Rail] = Counter()
        self._shared_only = False
        self._closed = False

    def acquire(self, rail: Rail, part: Memory, *, relaxed: bool, private: bool) -> Key | None:
        """Return a key that covers the part, or None if the buffer is no longer kept.

        `private` is a preference. Each key must be passed to `release` once.
        """
        offset, size = part.address - self.memory.address, self.memory.size
        shared = _Slot("shared", rail, 0, size)
        slots = [shared, _Slot("single-use", rail, offset, part.size, threading.get_ident())]
        if private:
            rounded = 1 << (part.size - 1).bit_length()  # objects of similar sizes get one key
            slots.insert(0, _Slot("saved", rail, offset, min(rounded, size - offset)))
        while not self._closed:
            for slot in slots:
                try:
                    if key := self._take(slot, relaxed=relaxed):
                        return key
                except (MemlockError, RDMAUnavailableError) as error:
                    if slot is shared:
                        raise
                    # A GPU limits the memory that adapters can map. Other errors concern one rail.
                    if isinstance(error, MemlockError) or error.reason == "gpu":
                        self._drop_private_keys()
            if not self._wait(lambda: self._closed or self._is_available(shared)):
                break
        return None

    def release(self, key: Key, *, revoke: bool) -> None:
        """End one use. With `revoke`, the key is invalid afterwards, even after Ctrl-C."""
        last = False
        try:
            with self._changed:
                key.users -= 1
                key.retired |= revoke
                last = key.retired and not key.users
                self._changed.notify_all()
            if revoke:
                self._wait(lambda: not key.users)
        finally:
            if revoke or last:
                self._close(key)

    def shrink(self) -> None:
        """Give up private keys for good, and wait until their memory is unlocked."""
        self._drop_private_keys()
        self._wait(lambda: all(slot.kind == "shared" for slot in self._keys))

    def close(self) -> None:
        """Close the idle keys now, and the others when their requests end."""
        if self._pid == os.getpid():  # a forked child may have inherited the lock in a locked state
            self._closed = True
            self._retire_unwanted()

    def _take(self, slot: _Slot, *, relaxed: bool) -> Key | None:
        """Use the slot's key, or register one. Return None instead of waiting."""
        with self._changed:
            if not self._is_available(slot):
                return None
            key = self._keys.setdefault(slot, None)
            if key:
                key.users += 1
                key.retired = key.region.relaxed != relaxed
                if not key.retired:
                    return key
            elif slot.kind == "saved":
                self._saved_bytes[slot.rail] += slot.size
        if key is None:
            return self._register(slot, relaxed=relaxed)
        self.release(key, revoke=False)  # it has the other ordering
        return self._take(slot, relaxed=relaxed)

    def _is_wanted(self, slot: _Slot) -> bool:
        return not self._closed and (slot.kind == "shared" or not self._shared_only)

    def _is_available(self, slot: _Slot) -> bool:
        if slot in self._keys:
            key = self._keys[slot]
            return key is not None and not key.retired and (slot.kind == "shared" or not key.users)
        room = _MAX_SAVED_SIZES * self.memory.size - self._saved_bytes[slot.rail]
        fits = slot.kind != "saved" or (slot.size <= room and len(self._keys) < _MAX_KEYS)
        return fits and self._is_wanted(slot)

    def _register(self, slot: _Slot, *, relaxed: bool) -> Key:
        try:
            part = self.memory.slice(slot.offset, slot.size)
            region = slot.rail.register(part, writable=True, relaxed=relaxed, lasting=True)
        except BaseException:
            self._vacate(slot, None)
            raise
        with self._changed:
            retired = slot.kind == "single-use" or not self._is_wanted(slot)
            key = self._keys[slot] = Key(slot, region, retired)
            self._changed.notify_all()
        return key

    def _close(self, key: Key) -> None:
        try:
            key.region.close()  # a second caller waits there for the first
        finally:
            self._vacate(key.slot, key)

    def _vacate(self, slot: _Slot, key: Key | None) -> None:
        with self._changed:
            if slot in self._keys and self._keys[slot] is key:
                del self._keys[slot]
                if slot.kind == "saved":
                    self._saved_bytes[slot.rail] -= slot.size
                self._changed.notify_all()

    def _drop_private_keys(self) -> None:
        self._shared_only = True
        self._retire_unwanted()

    def _retire_unwanted(self) -> None:
        with ExitStack() as after_unlocking, self._changed:
            for slot, key in self._keys.items():
                if key and not self._is_wanted(slot):
                    key.retired = True
                    if not key.users:
                        after_unlocking.callback(self._close, key)
            self._changed.notify_all()

    def _wait(self, condition: Callable[[], bool]) -> bool:
        with self._changed:
            return self._changed.wait_for(condition, self._wait_seconds)
