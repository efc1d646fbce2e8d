"""Marks the requests of boto3's managed transfers.

A request alone does not say how large its response will be, or whether its body will be read at
once. s3transfer knows both. It passes one client to all tasks of a transfer, so we wrap that.
"""

from __future__ import annotations

import copy
import io
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial, wraps
from typing import Any

from s3transfer.download import DownloadSubmissionTask
from s3transfer.futures import TransferFuture
from s3transfer.manager import TransferConfig
from s3transfer.upload import UploadSubmissionTask

from .._threads import handover, log_handlers
from . import direct_write
from .settings import BotoClient

_METHODS = {
    *("head_object", "get_object", "put_object", "upload_part"),
    *("create_multipart_upload", "complete_multipart_upload", "abort_multipart_upload"),
}

_STAYS_PLAIN = "_objstore_stays_plain"
_DEFAULT_PART_BYTES = 8 << 20
_MAX_PART_FACTOR = 4
_MIN_PARTS = 4  # one node does not fill a port

_current: ContextVar[Transfer | None] = ContextVar("objstore_transfer", default=None)


class Transfer:
    """One managed transfer. s3transfer uses it as its client."""

    def __init__(
        self, s3: BotoClient, future: TransferFuture, config: TransferConfig, *, direct: bool
    ) -> None:
        """`direct` says that this is a download whose target suits direct_write."""
        self.config = copy.copy(config)  # for s3transfer; the program's stays as it is
        self.bodies: weakref.WeakSet[io.RawIOBase] = weakref.WeakSet()  # closed when it ends
        self.stays_plain = False  # Our code must not run on its threads.
        self._s3 = s3
        self._direct = direct
        self._meta = future.meta
        future._coordinator.add_done_callback(self._close_bodies)

    @property
    def size(self) -> int | None:
        """The size of the object, once s3transfer knows it."""
        size: int | None = self._meta.size
        return size

    def larger_part(self, size: int) -> int | None:
        """Return a better size for the ranges of a download by RDMA, if there is one.

        botocore needs about as much CPU for a request as a write of 8 MiB does. No result depends
        on the size of a download's ranges, but a program that has chosen one keeps it.
        """
        if not self._direct or self.config.multipart_chunksize != _DEFAULT_PART_BYTES:
            return None
        factor = min(size // (_MIN_PARTS * _DEFAULT_PART_BYTES), _MAX_PART_FACTOR)
        return factor * _DEFAULT_PART_BYTES if factor > 1 else None

    def __getattr__(self, name: str) -> object:
        attribute = getattr(self._s3, name)
        return partial(self._call, attribute) if name in _METHODS else attribute

    def _call(self, method: Callable[..., dict[str, object]], /, **parameters: object) -> object:
        outer = _current.get()
        _current.set(self)
        try:
            response = method(**parameters)
        finally:
            _current.set(outer)
        if self._direct:
            direct_write.lend_views(response.get("Body"))
        return response

    def _close_bodies(self) -> None:
        """A program that keeps the exception of a failed transfer must not keep its buffers."""
        for body in list(self.bodies):
            body.close()


def take_current() -> Transfer | None:
    """Return this request's transfer. Requests that its callbacks make do not belong to it."""
    transfer = _current.get()
    _current.set(None)
    return transfer


def install() -> None:
    for task in (DownloadSubmissionTask, UploadSubmissionTask):
        task.__init__ = _noting_caller(task.__init__)
        task._submit = _marking(task._submit)


def _noting_caller(construct: Callable[..., None]) -> Callable[..., None]:
    """A task is created by the caller, but runs on a thread of s3transfer.

    That thread could wait for the caller's lock if it is a finalizer or a logging handler.
    """

    @wraps(construct)
    def construct_noted(task: object, *args: object, **kwargs: object) -> None:
        construct(task, *args, **kwargs)
        vars(task)[_STAYS_PLAIN] = bool(handover.level() or log_handlers.held())

    return construct_noted


def _marking(submit: Callable[..., None]) -> Callable[..., None]:
    @wraps(submit)
    def submit_marked(task: object, *args: object, **kwargs: Any) -> None:  # noqa: ANN401
        if not args:  # s3transfer passes all by name; other people's subclasses may not
            future = kwargs["transfer_future"]
            direct = isinstance(task, DownloadSubmissionTask) and direct_write.suits(
                future.meta.call_args.fileobj, kwargs["osutil"]
            )
            transfer = Transfer(kwargs["client"], future, kwargs["config"], direct=direct)
            transfer.stays_plain = vars(task).get(_STAYS_PLAIN, False)
            kwargs.update(client=transfer, config=transfer.config)
        submit(task, *args, **kwargs)

    return submit_marked
