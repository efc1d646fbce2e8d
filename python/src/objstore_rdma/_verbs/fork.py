"""Keeps os.fork away from the moments at which it would do harm.

libibverbs holds process-wide locks while it lists and opens devices, and a child would inherit
them locked. Registered memory is a second hazard before Linux 5.12, which copies pinned pages for
the child at once. Older kernels share them copy-on-write: when the parent next writes to such a
page it gets a new one, and the adapter goes on writing to the old. The usual remedy,
ibv_fork_init, removes whole pages from the child, along with any Python objects that share them.
We never call it, but NCCL does.

In these cases a registration may last for only one request, and a fork waits until there is none.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import re
import threading
import time

from . import abi, library, pages

MAX_WAIT_SECONDS = 30.0
_POLL_SECONDS = 0.001
_STALLED_SECONDS = 1


def endangers_regions() -> bool:
    """Report whether forking while host memory is registered can harm the parent or the child."""
    with contextlib.suppress(OSError):  # older libraries cannot tell
        status = library.function("ibv_is_fork_initialized")()
        if status in (abi.IBV_FORK_ENABLED, abi.IBV_FORK_UNNEEDED):
            return status == abi.IBV_FORK_ENABLED
        return [int(part) for part in re.findall(r"\d+", os.uname().release)[:2]] < [5, 12]
    return True


def keep_in_children(address: int, size: int) -> None:
    """Let children inherit registered memory, on a kernel that copies it for them.

    After ibv_fork_init, older libraries remove such pages from children even there, although they
    report that this is unneeded. Where madvise fails, their own call has failed too.
    """
    pages.advise(address, size, mmap.MADV_DOFORK)


class _Gate:
    """Makes os.fork wait for its holders, for up to MAX_WAIT_SECONDS, and new holders for the fork.

    A signal handler can interrupt the hooks of a fork, and save. So the gate has no lock, and opens
    again if the forking thread makes no progress. Each side announces itself before it looks.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._holders: set[object] = set()
        self._forking: dict[int, float] = {}  # by thread, until when it keeps new holders out

    def enter(self, holder: object) -> None:
        """Delay forks until `leave`."""
        self._holders.add(holder)
        while any(time.monotonic() < until for until in self._forking.copy().values()):
            self._holders.discard(holder)
            time.sleep(_POLL_SECONDS)
            self._holders.add(holder)

    def leave(self, holder: object) -> bool:
        """Report whether every fork since `enter` has waited."""
        held = holder in self._holders
        self._holders.discard(holder)
        return held

    def before_fork(self) -> None:
        give_up_at = time.monotonic() + MAX_WAIT_SECONDS
        while (now := time.monotonic()) < give_up_at:
            self._forking[threading.get_ident()] = now + _STALLED_SECONDS
            if not self._holders:
                return
            time.sleep(_POLL_SECONDS)

    def after_fork(self) -> None:
        self._holders.clear()  # the fork has not waited for these
        self._forking.pop(threading.get_ident(), None)


gate = _Gate()
os.register_at_fork(
    before=gate.before_fork, after_in_parent=gate.after_fork, after_in_child=gate.reset
)
