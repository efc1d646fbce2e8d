"""Asks a node what it is.

The probes are anonymous. A node answers them with the headers that identify it, without reading
metadata, waiting for a slot or writing to its audit log. A proxy may answer one of them itself, as
many do for OPTIONS, so only all of them together show that the store is another one.
"""

from __future__ import annotations

from botocore.credentials import ReadOnlyCredentials

from .features import Features
from .http import Channel, ConnectError, NoAnswerError, Request, Signer

PROBES = (Request("HEAD", "/-/live"), Request("OPTIONS", "/"))

_ANONYMOUS = Signer(ReadOnlyCredentials("", "", None), "")


def identify(channel: Channel) -> Features:
    """Return what is at the other end. This probes only if the last response did not tell.

    A failure is a ConnectError, because the caller's own request has not been sent.
    """
    if known := channel.features:
        return known
    for probe in PROBES:
        features = ask(channel, _ANONYMOUS, probe)
        if features.is_objstore or not channel.is_reusable():
            break
    return features


def identify_cluster(channel: Channel) -> str:
    """Return the ID of the cluster at the other end, or "" if it states none."""
    return ask(channel, _ANONYMOUS, PROBES[0]).cluster


def ask(channel: Channel, signer: Signer, request: Request) -> Features:
    """Send a request only to learn who answers it."""
    try:
        refusal = channel.send(signer, request, {}).read_refusal()
    except NoAnswerError as error:
        raise ConnectError(str(error)) from error
    if channel.features is None:
        raise ConnectError(str(refusal))
    return channel.features
