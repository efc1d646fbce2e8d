"""The lifetime of a device context and of the objects created in it."""

from __future__ import annotations

import contextlib
import errno
import os
import threading
from ctypes import byref
from pathlib import Path

from . import abi, library


class Handles:
    """Verbs objects that are destroyed together, the newest first."""

    def __init__(self) -> None:
        self._created: list[tuple[str, int]] = []

    def create(self, constructor: str, destructor: str, *arguments: object) -> int:
        """Create an object and remember how to destroy it."""
        pointer = library.create(constructor, *arguments)
        self._created.append((destructor, pointer))
        return pointer

    def close(self) -> None:
        """Destroy the objects. One that a failed adapter keeps gives no access without a region."""
        while self._created:
            with contextlib.suppress(OSError):
                library.call(*self._created.pop())


class Device:
    """A device context with one protection domain.

    A call into a closed context would crash the process. So every region, connection and query
    holds a reference, and the context is destroyed only after `close` and the last `release`.
    """

    def __init__(self, pointer: int) -> None:
        entry = abi.Device.from_address(pointer)
        self.pointer = pointer
        self.name = os.fsdecode(entry.name)
        self.sysfs = Path(os.fsdecode(entry.ibdev_path))
        self.attributes = abi.DeviceAttr()
        self._inode = self.sysfs.stat().st_ino
        self._pid = os.getpid()
        self._lock = threading.RLock()  # a finalizer may call close at any point
        self._users: set[object] = {self}
        self._handles = Handles()
        try:
            self.context = self._handles.create("ibv_open_device", "ibv_close_device", pointer)
            library.call("ibv_query_device", self.context, byref(self.attributes))
            self.pd = self._handles.create("ibv_alloc_pd", "ibv_dealloc_pd", self.context)
        except BaseException:
            self._handles.close()
            raise

    @property
    def inherited(self) -> bool:
        """Whether this is a forked child, whose calls would act on the parent's objects."""
        return self._pid != os.getpid()

    def is_removed(self) -> bool:
        """Report whether the kernel has removed the device, and with it all memory keys."""
        try:  # a device that was only renamed keeps its inode
            return all(path.stat().st_ino != self._inode for path in self.sysfs.parent.iterdir())
        except OSError:
            return False

    def acquire(self, user: object) -> None:
        """Keep the context open, and `user` alive, until `release`."""
        if self.inherited:
            raise OSError(errno.EBADF, "the adapter was opened before fork; open it again")
        with self._lock:
            if self not in self._users:
                raise OSError(errno.EBADF, "the adapter is closed")
            self._users.add(user)

    def release(self, user: object) -> None:
        """Drop a reference, if `user` has one."""
        if self.inherited:
            return
        with self._lock:
            self._users.discard(user)
            if not self._users:
                self._handles.close()

    def close(self) -> None:
        """Refuse new users."""
        self.release(self)
