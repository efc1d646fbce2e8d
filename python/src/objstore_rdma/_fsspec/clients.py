"""Creates Clients with the endpoints, credentials and TLS settings of a file system."""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from functools import lru_cache, partial

from botocore.credentials import RefreshableCredentials
from botocore.exceptions import NoCredentialsError
from s3fs.core import S3FileSystem

from .. import _environment
from .._config import Endpoint
from .._threads import handover
from .._types import TemporaryCredentials
from ..client import Client
from .options import check_connection

# aiobotocore renews credentials at least ten minutes before they expire.
_CREDENTIAL_LIFETIME = timedelta(minutes=2)
_CREDENTIAL_WAIT_SECONDS = 100

# Libraries create many file systems with equal settings, which should not each open the adapters.
# An evicted client closes when its last file does.
_shared_client = lru_cache(maxsize=32)(Client)


def client_factory(
    fs: S3FileSystem, endpoints: tuple[Endpoint, ...], *, require_rdma: bool
) -> Callable[..., Client]:
    """Return a function of `encryption`. Call this on the file system's event loop."""
    s3 = fs._s3
    bundles = [check_connection(s3, fs.config_kwargs, node) for node in endpoints]
    found = s3._request_signer._credentials
    if found is None:
        raise NoCredentialsError
    return partial(
        _shared_client,
        tuple(map(str, endpoints)),
        require_rdma=require_rdma,
        verify_store=True,
        devices=_environment.devices(),
        region=s3.meta.region_name.replace("aws-global", "us-east-1"),
        ca_bundle=next(filter(None, bundles), None),
        credentials=(
            partial(_borrow_credentials, weakref.ref(fs), asyncio.get_running_loop())
            if isinstance(found, RefreshableCredentials)
            else (found.access_key, found.secret_key, found.token)
        ),
    )


def _borrow_credentials(
    owner: weakref.ref[S3FileSystem], loop: asyncio.AbstractEventLoop
) -> TemporaryCredentials:
    """Return the keys that s3fs would sign with now, so that both act as the same user."""
    fs = owner()
    if fs is None:
        raise NoCredentialsError

    async def fetch() -> TemporaryCredentials:
        s3 = await fs.set_session()
        keys = await s3._request_signer._credentials.get_frozen_credentials()
        expires = datetime.now(timezone.utc) + _CREDENTIAL_LIFETIME
        return TemporaryCredentials(keys.access_key, keys.secret_key, keys.token, expires)

    def wait() -> TemporaryCredentials:
        future = asyncio.run_coroutine_threadsafe(fetch(), fs.loop or loop)
        return future.result(_CREDENTIAL_WAIT_SECONDS)

    return handover.run(wait, cancels=False)  # That wait takes locks which the loop needs.
