"""Remembers what each endpoint is, and shares Clients between boto3's clients."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import lru_cache

from .. import _environment
from .._config import Endpoint, parse_endpoints, possible_store
from .._net.attempt import TLSRequiredError
from .._net.features import Features
from .._net.transport import Transport
from .._net.write_id import NoWriteIDError
from .._threads.backoff import Backoff
from ..client import Client
from ..errors import Error, MemlockError, RDMAUnavailableError, S3Error
from .settings import DeclinedError, Settings

_MAX_STORES = 64
_MAX_CLIENTS = 4  # each keeps adapters and buffers, and renewed credentials need a new one
_IDLE_SECONDS = 10


class Store:
    """What is behind one endpoint. Threads share it without a lock: a race costs one attempt.

    The responses that botocore receives tell what it is, so another store normally sees no request
    of ours. This only saves attempts: a Client checks each connection before it sends a token.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.is_objstore: bool | None = None
        self._backoff = Backoff()
        self._failure = ("", "")  # the reason and message of the last one

    def observe(self, status: int, headers: Mapping[str, str]) -> None:
        if features := Features.of(status, headers):
            self.is_objstore = features.is_objstore

    def nodes(self) -> tuple[Endpoint, ...]:
        """Return OBJSTORE_ENDPOINTS if it lists this endpoint. Others may be another cluster's."""
        names = _environment.endpoints()
        listed = parse_endpoints(names) if names else ()
        if self.endpoint not in listed:
            return (self.endpoint,)
        return tuple(node for node in listed if node.tls or not self.endpoint.tls)

    @contextmanager
    def connect(self, settings: Settings) -> Iterator[Transport]:
        """Lend a transport, and turn its errors into DeclinedError.

        A failure is paid for twice, since botocore then sends the request. So after one that is not
        the request's own fault, botocore gets all requests for a while.
        """
        began = time.monotonic()
        if began < self._backoff.until:
            raise DeclinedError(*self._failure)
        try:
            client = _clients.get(self.nodes(), settings)
            with client._open() as transport:
                yield transport
        except (S3Error, NoWriteIDError) as error:
            raise DeclinedError("refused") from error
        except TLSRequiredError as error:
            raise DeclinedError(error.reason, str(error)) from error
        except Error as error:
            self._failure = ("failed", str(error))
            if isinstance(error, (RDMAUnavailableError, MemlockError)):
                self._failure = (error.reason, str(error))
            self._backoff.fail(began)
            raise DeclinedError(*self._failure) from error
        if began >= self._backoff.failed_at:
            self._backoff = Backoff()


@lru_cache(maxsize=_MAX_STORES)
def store_at(url: str) -> Store | None:
    """Return None for a URL that cannot be objstore's."""
    endpoint = possible_store(url)
    return Store(endpoint) if endpoint else None


class _Clients:
    """The shared Clients. Opening one takes longer than many requests, so none in use gives way."""

    def __init__(self) -> None:
        self.by_use: dict[tuple[tuple[Endpoint, ...], Settings], tuple[Client, float]] = {}
        self.reset_lock()

    def reset_lock(self) -> None:
        self._lock = threading.RLock()

    def get(self, nodes: tuple[Endpoint, ...], settings: Settings) -> Client:
        """The caller must keep the Client while it uses it, because a dropped one closes."""
        with self._lock:
            now = time.monotonic()
            entry = self.by_use.pop((nodes, settings), None)
            if entry is None and len(self.by_use) >= _MAX_CLIENTS:
                oldest = next(iter(self.by_use))
                if now - self.by_use[oldest][1] < _IDLE_SECONDS:
                    message = f"more than {_MAX_CLIENTS} keys or endpoints are in use at once"
                    raise DeclinedError("clients", message)
                del self.by_use[oldest]
            client = entry[0] if entry else _new_client(nodes, settings)
            self.by_use[nodes, settings] = client, now
            return client


def _new_client(nodes: tuple[Endpoint, ...], settings: Settings) -> Client:
    """Return a Client that never falls back to HTTP, at which botocore is faster."""
    return Client(
        map(str, nodes),
        require_rdma=True,
        verify_store=True,
        timeout=settings.timeout,
        credentials=settings.keys,
        region=settings.region,
        ca_bundle=settings.ca_bundle,
    )


_clients = _Clients()
os.register_at_fork(after_in_child=_clients.reset_lock)
