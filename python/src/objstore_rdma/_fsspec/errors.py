"""Converts the client's exceptions to those that s3fs raises."""

from __future__ import annotations

import errno
from collections.abc import Iterator
from contextlib import contextmanager

from s3fs.errors import ERROR_CODE_TO_EXCEPTION

from ..errors import ClusterMismatchError, Error, RDMAUnavailableError, RevocationError, S3Error


@contextmanager
def as_os_errors() -> Iterator[None]:
    try:
        yield
    except (ClusterMismatchError, RDMAUnavailableError, RevocationError):
        raise  # callers retry or ignore an OSError
    except Error as error:
        code = (error.code or str(error.status)) if isinstance(error, S3Error) else ""
        if kind := ERROR_CODE_TO_EXCEPTION.get(code):
            raise kind(str(error)) from error
        raise OSError(errno.EIO, str(error)) from error
