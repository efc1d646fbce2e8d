"""Renews temporary credentials."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TypeVar

from botocore.credentials import Credentials, ReadOnlyCredentials, RefreshableCredentials

from .._deadline import Deadline, SharedStep
from .._threads import caller, handover, log_handlers
from .._types import TemporaryCredentials
from ..errors import CredentialsError
from .attempt import RefusedError

T = TypeVar("T")

_MARGIN_SECONDS = 300  # before the expiry; at most half of the lifetime
_PAUSE_SECONDS = 1  # after a failed fetch, and between fetches for refusals
_WAIT_SECONDS = 120  # for another thread's fetch


@dataclass(frozen=True)
class _State:
    keys: ReadOnlyCredentials | None = field(default=None, repr=False)
    expires: float = 0
    renew_at: float = 0
    error: Exception | None = None  # of the last fetch


class CredentialCache:
    """The part of a Renewer that survives a fork, so that a new worker need not sign in."""

    def __init__(self) -> None:
        self.state = _State()


class Renewer:
    """Keeps one process supplied with credentials.

    A job outlives its credentials, and their issuer may be slow or down for a while. So one thread
    fetches new ones well before the expiry, while requests keep using the old ones. A failed fetch
    is an error only when no valid credentials are left. botocore's RefreshableCredentials instead
    fail ten minutes early, and a fork can copy their lock while it is held.
    """

    def __init__(self, fetch: Callable[[], TemporaryCredentials], cache: CredentialCache) -> None:
        self._fetch = fetch
        self._cache = cache
        self._lock = threading.Lock()  # held during a fetch
        self._replaced_at = -math.inf

    def has_expired(self) -> bool:
        return time.time() >= self._cache.state.expires

    def get_frozen_credentials(self) -> ReadOnlyCredentials:
        """Return the keys to sign with now, as botocore's Credentials do."""
        state, now = self._cache.state, time.time()
        if now >= state.expires:
            with self._locked():
                if time.time() >= self._cache.state.renew_at:
                    self._renew()
                state = self._cache.state
        elif now >= state.renew_at and not self._lock.locked():
            handover.start(self._renew_early)  # if no thread can start, the expiry forces a fetch
        # If the keys were fetched just now, the store's clock decides on their expiry.
        if state.keys is None or (state.error is not None and now >= state.expires):
            raise CredentialsError(f"no valid credentials: {state.error}") from state.error
        return state.keys

    def replace(self, refused: ReadOnlyCredentials) -> bool:
        """Report whether there are now other keys than those that a node has refused."""
        with self._locked():
            rested = time.monotonic() >= self._replaced_at + _PAUSE_SECONDS
            if self._cache.state.keys == refused and rested:
                self._renew()
                self._replaced_at = time.monotonic()
            return self._cache.state.keys != refused

    @contextmanager
    def _locked(self) -> Iterator[None]:
        lock = threading.Lock() if log_handlers.is_serving() else self._lock
        if not lock.acquire(timeout=_WAIT_SECONDS):
            raise CredentialsError(f"fetching credentials takes more than {_WAIT_SECONDS} s")
        try:
            yield
        finally:
            lock.release()

    def _renew_early(self) -> None:
        with suppress(CredentialsError), self._locked():
            if time.time() >= self._cache.state.renew_at:
                self._renew()

    def _renew(self) -> None:
        try:
            self._cache.state = _state_of(self._fetch())
        except Exception as error:  # noqa: BLE001 - raised once the old keys have expired
            retry_at = time.time() + _PAUSE_SECONDS
            self._cache.state = replace(self._cache.state, error=error, renew_at=retry_at)


class SigningKeys:
    """Gives requests their keys. A request waits for a fetch only until its deadline."""

    def __init__(self, source: Credentials | Renewer) -> None:
        self._source = source
        self._fetching = SharedStep[ReadOnlyCredentials]()
        self._replacing = SharedStep[bool]()

    def use(self, send: Callable[[ReadOnlyCredentials], T], deadline: Deadline) -> T:
        """Send a request, and once more if its keys are refused and a Renewer has others."""
        keys, source = self.get(deadline), self._source
        try:
            return send(keys)
        except RefusedError as error:
            if not (error.refusal.blames_credentials and isinstance(source, Renewer)):
                raise
            if not self._replacing.run(partial(source.replace, keys), deadline):
                raise
        return send(self.get(deadline))

    def get(self, deadline: Deadline) -> ReadOnlyCredentials:
        source, get = self._source, self._source.get_frozen_credentials
        if isinstance(source, Renewer):
            return self._fetching.run(get, deadline) if source.has_expired() else get()
        if isinstance(source, RefreshableCredentials):
            fetch = partial(caller.ask, get)
            return self._fetching.run(fetch, deadline) if source.refresh_needed() else get()
        return get() if type(source) is Credentials or deadline.is_set else caller.ask(get)


def _state_of(new: object) -> _State:
    if not isinstance(new, TemporaryCredentials):
        raise TypeError(f"got a {type(new).__name__}; return objstore_rdma.TemporaryCredentials")
    if not (new.access_key and new.secret_key):
        raise ValueError("the access key or the secret key is empty")
    if new.expires is not None and new.expires.utcoffset() is None:
        raise ValueError("`expires` has no time zone; use timezone.utc")
    now, expires = time.time(), math.inf if new.expires is None else new.expires.timestamp()
    renew_at = max(expires - _MARGIN_SECONDS, (now + expires) / 2, now + _PAUSE_SECONDS)
    keys = ReadOnlyCredentials(new.access_key, new.secret_key, new.session_token)
    return _State(keys, expires, renew_at)
