"""Asks a node what it is.

The probe is an anonymous `OPTIONS /`. Every release refuses it with the headers that identify the
node, without reading metadata. It needs no permission, and carries nothing of the caller's.
"""

from __future__ import annotations

import ssl
from contextlib import closing, suppress

from botocore.credentials import ReadOnlyCredentials

from ._config import parse_endpoints
from ._features import Features
from ._http import Channel, ConnectError, NoAnswerError, Request, Signer, dial
from ._routes import resolve
from .errors import Error

_ANONYMOUS = Signer(ReadOnlyCredentials("", "", None), "")
_MAX_ADDRESSES = 4


def identify(channel: Channel) -> Features:
    """Return what is at the other end. This probes only if the last response did not tell.

    A failure is a ConnectError, because the caller's own request has not been sent.
    """
    if known := channel.features:
        return known
    try:
        refusal = channel.send(_ANONYMOUS, Request("OPTIONS", "/"), {}).read_refusal()
    except NoAnswerError as error:
        raise ConnectError(str(error)) from error
    if channel.features is None:
        raise ConnectError(str(refusal))
    return channel.features


def is_objstore(url: str, ca_bundle: str | None = None, timeout: int = 5) -> bool | None:
    """Report whether the first address that answers is objstore, or None if none answers.

    This needs neither credentials nor an adapter. It tries at most four addresses.
    """
    with suppress(Error, OSError):  # the name does not resolve, or the bundle does not load
        for node in resolve(parse_endpoints(url))[:_MAX_ADDRESSES]:
            tls = ssl.create_default_context(cafile=ca_bundle) if node.endpoint.tls else None
            with (
                suppress(NoAnswerError),
                dial(node.address, node.endpoint.port, None, timeout) as sock,
                closing(Channel(sock, node.endpoint, tls, timeout)) as channel,
            ):
                return identify(channel).is_objstore
    return None
