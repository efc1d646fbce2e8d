"""Handles an s3fs that we cannot extend. It stays as it is, unless RDMA is required."""

from __future__ import annotations

import logging
from contextlib import closing, suppress
from functools import cache, lru_cache, wraps
from typing import Any

from .. import _environment, _libraries
from .._config import possible_store
from .._deadline import NEVER
from .._net import endpoints
from .._net.clusters import without_verification
from .._net.http import NoAnswerError
from .._net.nodes import resolve
from .._net.pool import ChannelPool
from .._net.probe import identify
from .._threads import log_handlers
from ..errors import Error, RDMAUnavailableError

_ANSWER_SECONDS = 10


@cache
def can_extend() -> bool:
    """If not, log the cause once. Under `require`, then refuse the file systems of objstore."""
    problem = _libraries.find_problem(_libraries.S3FS)
    if problem:
        log_handlers.log(logging.WARNING, "s3fs uses HTTP: %s", problem)
        if _environment.rdma_mode() == "require":
            _refuse_objstore(problem)
    return not problem


def _refuse_objstore(problem: str) -> None:
    import s3fs.core

    plain = s3fs.core.S3FileSystem
    construct = type(plain).__call__

    @wraps(construct)
    def construct_or_refuse(cls: type, /, *args: object, **kwargs: object) -> object:
        fs: Any = construct(cls, *args, **kwargs)
        if cls is plain and _environment.rdma_mode() == "require" and not fs.anon:
            url = getattr(fs, "endpoint_url", None) or fs.client_kwargs.get("endpoint_url")
            if not url and (setting := endpoints.configured(fs.kwargs.get("profile"))):
                url = setting.urls
            _require_other_store(url or "", problem)
        return fs

    type(plain).__call__ = construct_or_refuse


@lru_cache(maxsize=64)
def _require_other_store(url: str, problem: str) -> None:
    """A store that does not answer may be objstore."""
    if (endpoint := possible_store(url)) is None:
        return
    with (
        suppress(Error, NoAnswerError),
        closing(ChannelPool(without_verification(), _ANSWER_SECONDS)) as pool,
        pool.lend(resolve([endpoint])[0].route(None), NEVER) as channel,
    ):
        if not identify(channel).is_objstore:
            return
    raise RDMAUnavailableError(f"s3fs cannot use RDMA: {problem}", "option")
