"""Finds the endpoints of a Client that was given none.

botocore reads these settings only since 1.31, and only when it builds a client of its own.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import NamedTuple

import botocore.session
from botocore.exceptions import BotoCoreError

from .. import _environment
from .._config import Endpoint, parse_endpoints, possible_store


class Setting(NamedTuple):
    source: str  # where the user can change it
    urls: str

    def parse(self) -> tuple[Endpoint, ...]:
        try:
            return parse_endpoints(self.urls)
        except ValueError as error:
            raise ValueError(f"{self.source}: {error}") from None


def find(profile: str | None) -> Setting:
    """Return OBJSTORE_ENDPOINTS, or else botocore's endpoint."""
    if urls := _environment.endpoints():
        return Setting("OBJSTORE_ENDPOINTS", ",".join(urls))
    if setting := configured(profile):
        return setting
    raise ValueError(
        'no endpoint: pass a URL such as "http://n1:9000", or set AWS_ENDPOINT_URL, '
        "OBJSTORE_ENDPOINTS or the profile's endpoint_url"
    )


def unlisted_url(profile: str | None, nodes: tuple[Endpoint, ...]) -> Endpoint | None:
    """Return the endpoint of other libraries, unless it is among the nodes or cannot be ours."""
    with suppress(ValueError):  # A Client that has OBJSTORE_ENDPOINTS needs no AWS settings.
        setting = configured(profile)
        url = possible_store(setting.urls) if setting else None
        return None if url in nodes else url
    return None


def configured(profile: str | None) -> Setting | None:
    """Return the S3 endpoint of the AWS settings, in botocore's order."""
    for name in ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"):
        if url := os.environ.get(name):
            return Setting(name, url)
    session = botocore.session.Session(profile=profile)
    try:
        settings, sections = session.get_scoped_config(), session.full_config
    except BotoCoreError as error:
        raise ValueError(f"no endpoint: {error}; check AWS_PROFILE and ~/.aws/config") from None
    ignore = "ignore_configured_endpoint_urls"
    if str(os.environ.get(f"AWS_{ignore.upper()}", settings.get(ignore))).lower() == "true":
        return None
    source = f"the profile {session.profile or 'default'!r}"
    if name := str(settings.get("services", "")):
        title = f"services {name}"  # an older botocore does not group these sections
        services = sections.get("services", {}).get(name) or sections.get(title)
        if not services or not isinstance(s3 := services.get("s3", {}), dict):
            raise ValueError(
                f"{source} needs a section {title!r}, with `s3 =` and an indented "
                "`endpoint_url = URL` on the next line"
            )
        if url := s3.get("endpoint_url"):
            return Setting(f"the section {title!r}", url)
    return Setting(source, str(url)) if (url := settings.get("endpoint_url")) else None
