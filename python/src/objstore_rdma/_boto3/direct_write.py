"""Writes each part of a download to its file straight from the RDMA buffer.

s3transfer copies a body in chunks of 256 KiB, and queues a task for each. That costs as much CPU as
HTTP does. Its loop also reports progress and verifies checksums, so the loop stays, but it gets
views in place of copies. For the first view we queue one write of the whole part, and wait for it.
No view is used after the loop's next read, and none reaches code that the program has written.
"""

from __future__ import annotations

import io
import threading
from collections.abc import Callable
from functools import wraps

from botocore.httpchecksum import StreamingChecksumBody
from botocore.response import StreamingBody
from s3transfer.download import DownloadOutputManager
from s3transfer.utils import OSUtils

from .buffers import Body

_PLAIN_FILES = (io.BufferedWriter, io.BufferedRandom, io.BytesIO)  # they keep no view


class _Views:
    """Takes the place of a StreamingBody's raw stream."""

    def __init__(self, raw: io.IOBase, part: memoryview) -> None:
        self.part = part
        self.start = 0  # of `last`
        self.last = part[:0]
        self._raw = raw  # closing or dropping it gives the buffer to another request

    def read(self, size: int) -> memoryview:
        self.start += len(self.last)
        self.last = self.part[self.start : self.start + size]
        if not self.last:
            self._raw.close()
            _reading.views = None
        return self.last


class _Reading(threading.local):
    views: _Views | None = None


_reading = _Reading()


def suits(target: object, osutil: OSUtils) -> bool:
    """Report whether s3transfer writes at offsets, and to a file of Python's own."""
    if isinstance(target, str):
        return type(osutil) is OSUtils and not osutil.is_special_file(target)
    if isinstance(target, io.IOBase) and type(target) in _PLAIN_FILES:
        return not target.closed and target.seekable()
    return False


def lend_views(stream: object) -> None:
    """Change a body that this thread is about to read, if it is ours and no handler has used it."""
    if type(stream) not in (StreamingBody, StreamingChecksumBody):
        return
    raw = vars(stream)["_raw_stream"]
    body = getattr(raw, "_fp", None)
    if isinstance(body, Body) and (part := body.unread_view()):
        vars(stream)["_raw_stream"] = _reading.views = _Views(raw, part)


def install() -> None:
    queue: Callable[..., None] = DownloadOutputManager.queue_file_io_task

    @wraps(queue)
    def queue_whole_parts(
        manager: DownloadOutputManager, fileobj: object, data: object, offset: int
    ) -> None:
        views = _reading.views
        if views is None or data is not views.last:
            # A download within a callback makes this thread forget the outer one's views.
            queue(manager, fileobj, bytes(data) if isinstance(data, memoryview) else data, offset)
        elif views.start == 0:
            task = manager.get_io_write_task(fileobj, views.part, offset)
            manager._transfer_coordinator.submit(manager._io_executor, task).result()

    DownloadOutputManager.queue_file_io_task = queue_whole_parts
