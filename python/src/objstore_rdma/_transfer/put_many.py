"""Stores many objects, each by its own upload."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from http import HTTPStatus

from .._config import check_key
from .._net.transport import Transport
from .._threads.job import Job
from .._types import BatchResult, ObjectInfo
from ..errors import S3Error, UnavailableError
from .upload import Upload


def check_items(items: Iterable[object]) -> dict[str, object]:
    """Return the source for each key."""
    sources: dict[str, object] = {}
    for item in items.items() if isinstance(items, Mapping) else items:
        if not isinstance(item, (tuple, list)) or len(item) != 2:
            raise TypeError("items must be a mapping from keys to buffers, or (key, buffer) pairs")
        key = check_key(item[0])
        if key in sources:  # their writes would race
            raise ValueError(f"the key {key!r} is given twice; pass dict(items) to keep the last")
        sources[key] = item[1]
    return sources


def put_many(transport: Transport, uploads: Sequence[Upload]) -> list[BatchResult]:
    """Run the small uploads side by side, and then each large one on all threads.

    Once an upload has used up its retries, no more are started. Each would wait just as long.
    """
    outage: list[str] = []
    unavailable = HTTPStatus.SERVICE_UNAVAILABLE.value

    def outcome(key: str, store: Callable[[], ObjectInfo]) -> BatchResult:
        if outage:
            message = f"not sent, because no node served the upload of {outage[0]!r}"
            return BatchResult(key, unavailable, "NotAttempted", message)
        try:
            info = store()
        except S3Error as error:
            return BatchResult(key, error.status, error.code, str(error))
        except UnavailableError as error:
            if not isinstance(error.__cause__, S3Error):  # a refusal concerns only its own key
                outage.append(key)
            return BatchResult(key, unavailable, "ServiceUnavailable", str(error))
        return BatchResult(
            key, HTTPStatus.OK.value, etag=info.etag, version_id=info.version_id, size=info.size
        )

    job = Job(transport.config.threads)
    small = [upload for upload in uploads if upload.size <= transport.config.part_size]
    tasks = [partial(outcome, one.key, partial(one.run_in, transport, job)) for one in small]
    results = dict(zip(small, job.run(tasks), strict=True))
    return [results.get(one) or outcome(one.key, partial(one.run, transport)) for one in uploads]
