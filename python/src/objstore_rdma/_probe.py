"""Asks a node what it is.

The probe is an anonymous `OPTIONS /`. Every release refuses it with the headers that identify the
node, without reading metadata. It needs no permission, and carries nothing of the caller's.
"""

from __future__ import annotations

from botocore.credentials import ReadOnlyCredentials

from ._features import Features
from ._http import Channel, ConnectError, NoAnswerError, Request, Signer

_ANONYMOUS = Signer(ReadOnlyCredentials("", "", None), "")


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
