"""A Client's settings, and the checks of its arguments."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Literal, SupportsIndex, get_args
from urllib.parse import urlsplit

from botocore.credentials import Credentials

from ._encryption import BUCKET_DEFAULT, CUSTOMER_KEY_HEADER, Encryption
from ._environment import GpuMode, split_list
from ._types import TemporaryCredentials

CredentialSource = Credentials | Callable[[], TemporaryCredentials]
TransportName = Literal["auto", "dc", "rc", "http"]

MIN_PART_BYTES = 5 << 20  # S3's minimum for every part but the last
MAX_PART_BYTES = 1 << 30
SHORT_BYTES = 5 << 20  # a copy of less is cheaper than a request or a registration of its own
STAGING_BYTES = 256 << 20  # the copies that one upload has in flight
LOAD_BYTES = 512 << 20  # the copies that one load has in flight
MAX_BLOCK_EXCESS = 8  # A reused block is at most this many times larger than a new one would be.
MAX_TOKEN_BYTES = (4 << 30) - (64 << 10)
_AWS_DOMAINS = (".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu", ".api.aws")


@dataclass(frozen=True)
class Endpoint:
    """The S3 address of a node, or a name with one address for each node."""

    tls: bool
    host: str
    port: int

    @property
    def authority(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return host if self.port == (443 if self.tls else 80) else f"{host}:{self.port}"

    def __str__(self) -> str:
        return f"{'https' if self.tls else 'http'}://{self.authority}"


@dataclass(frozen=True)
class Config:
    """The checked arguments of Client, which documents them."""

    endpoints: tuple[Endpoint, ...]
    require_rdma: bool
    transport: TransportName
    devices: tuple[str, ...]
    threads: int
    part_size: int
    timeout: int
    checksum: bool
    encryption: Encryption
    credentials: CredentialSource | None = field(repr=False)
    profile: str | None
    region: str | None
    ca_bundle: str | None
    dc_key: int
    traffic_class: int | None
    service_level: int | None
    pkey: int | None
    strict_ordering: bool = False
    verify_store: bool = False
    memlock_fallback: bool = False  # use HTTP instead of raising MemlockError
    gpu: GpuMode = "auto"
    cluster_url: Endpoint | None = None  # It gets no S3 requests, but must be the same cluster's.


def parse_endpoints(value: str | Iterable[str]) -> tuple[Endpoint, ...]:
    endpoints = tuple(map(_parse_endpoint, split_list(value)))
    if not endpoints:
        raise ValueError(
            'no endpoint: pass a URL such as "http://n1:9000", or set AWS_ENDPOINT_URL'
        )
    return endpoints


def possible_store(url: str) -> Endpoint | None:
    """Return another library's endpoint, or None if it cannot be objstore's."""
    with suppress(ValueError):  # for example a URL with a path
        (endpoint,) = parse_endpoints(url)
        return None if endpoint.host.endswith(_AWS_DOMAINS) else endpoint
    return None


def _parse_endpoint(text: str) -> Endpoint:
    if "@" in text:
        raise ValueError("an endpoint contains credentials; pass them as `credentials`")
    problem = f'endpoint {text!r}: expected http:// or https://, a host and a port, as in "http://n1:9000"'
    try:
        url = urlsplit(text)
        host, port = (url.hostname or "").encode("idna").decode(), url.port
    except ValueError:
        raise ValueError(problem) from None
    extra = url.path.strip("/") or url.query or url.fragment
    if (
        url.scheme not in ("http", "https")
        or not host
        or not host.isprintable()
        or extra
        or port == 0
    ):
        raise ValueError(problem)
    tls = url.scheme == "https"
    return Endpoint(tls, host, port or (443 if tls else 80))


def parse_transport(text: str) -> TransportName:
    names: tuple[TransportName, ...] = get_args(TransportName)
    for name in names:
        if name == str(text).strip().lower():
            return name
    raise ValueError(f"transport is {text!r}; expected one of {', '.join(names)}")


def check_encryption(value: object, endpoints: Iterable[Endpoint]) -> Encryption:
    if value is None:
        return BUCKET_DEFAULT
    if not isinstance(value, Encryption):  # not quoted, because it may be a key
        raise TypeError("encryption must be Encryption.s3(), .kms(name) or .customer(key)")
    for endpoint in endpoints:
        if CUSTOMER_KEY_HEADER in value.access_headers and not endpoint.tls:
            raise ValueError(f"SSE-C would send the key unencrypted to {endpoint}; use https://")
    return value


def check_integer(
    name: str, value: SupportsIndex | float, low: int = 0, high: int = (1 << 63) - 1
) -> int:
    """Return value as an int. It may be a NumPy or PyTorch integer, or a whole float."""
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    if isinstance(value, float) or not hasattr(value, "__index__"):
        raise TypeError(f"{name} is {value!r}; expected an integer")
    number = operator.index(value)
    if not low <= number <= high:
        bound = f"at least {low}" if number < low else f"at most {high}"
        raise ValueError(f"{name} is {number}; expected {bound}")
    return number


def check_bucket(bucket: object) -> str:
    """Return the bucket's name, which may be written as s3://name."""
    if not isinstance(bucket, str):
        raise TypeError(f"the bucket is a {type(bucket).__name__}; expected a str")
    name = bucket.removeprefix("s3://").rstrip("/")
    if not name or "/" in name:
        raise ValueError(f"the bucket is {bucket!r}; pass its name alone, and the path as the key")
    return name


def check_key(key: object) -> str:
    if not isinstance(key, str):
        raise TypeError(f"the key is a {type(key).__name__}; expected a str")
    if not key:  # the request would address the bucket itself
        raise ValueError("the key is empty; pass the object's name")
    return key
