"""Atomic replacement of a checkpoint.

A checkpoint is `.metadata` and the data files that it names. Saves can die, overlap, or have a
request take effect long after they gave up, so they follow three rules:

1. Every data file gets a new random name. No write can change the files of another save.
2. A save notes the ETag of `.metadata` before any rank writes, and replaces `.metadata` only if it
   still has that ETag. Each `.metadata` contains a random ID, so no ETag recurs.
3. After its commit, a save deletes the other saves' data files that it listed before the commit.

A save that wrote one of those files noted its ETag before this commit, so it can never commit
afterwards. Therefore `.metadata` always names complete files of a single save. This needs no clock
or lock, but assumes that nothing else deletes or restores `.metadata` during a save.

A load that overlaps a save can find its files deleted, and fails. It cannot mix two saves, because
the ranks compare their `.metadata`.
"""

from __future__ import annotations

import re
import uuid
import warnings
from collections.abc import Iterable, Set

from .. import Client
from ..errors import Error, NotFoundError, PreconditionError
from .folder import Folder

METADATA_FILE = ".metadata"

_DATA_FILE = re.compile(r"__\d+_[0-9a-f]{32}\.distcp")


def new_data_file(rank: int) -> str:
    return f"__{rank}_{uuid.uuid4().hex}.distcp"


def current_etag(client: Client, folder: Folder) -> str | None:
    try:
        return client.head(folder.bucket, folder.prefix + METADATA_FILE).etag
    except NotFoundError:
        return None


def commit(
    client: Client, folder: Folder, replaces: str | None, metadata: bytes, files: Set[str]
) -> None:
    """Publishes `metadata`, which names `files`. `replaces` is the earlier `current_etag`."""
    listed = {
        info.key.removeprefix(folder.prefix)
        for info in client.list_objects(folder.bucket, folder.prefix + "__")
    }
    if missing := files - listed:
        if current_etag(client, folder) != replaces:
            raise _conflict(folder)
        raise NotFoundError(
            f"{folder}{min(missing)} is missing, so the checkpoint was not saved; "
            "give all ranks the same path, and delete nothing there during a save"
        )

    key = folder.prefix + METADATA_FILE
    try:
        client.put_bytes(
            folder.bucket, key, metadata, overwrite=replaces is not None, if_match=replaces
        )
    except PreconditionError:
        raise _conflict(folder) from None
    _delete(client, folder, filter(_DATA_FILE.fullmatch, listed - files))


def _conflict(folder: Folder) -> PreconditionError:
    return PreconditionError(
        f"another save replaced {folder} during this one; give concurrent saves different paths",
        412,
        "PreconditionFailed",
    )


def _delete(client: Client, folder: Folder, files: Iterable[str]) -> None:
    try:
        for name in files:
            client.delete(folder.bucket, folder.prefix + name)
    except Error as error:
        warnings.warn(
            f"{folder} is saved, but obsolete files remain until the next save there: {error}",
            RuntimeWarning,
            stacklevel=2,
        )
