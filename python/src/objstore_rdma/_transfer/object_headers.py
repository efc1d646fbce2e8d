"""Checks the options of a new object, and sorts them by the requests that carry them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from .._config import Config, check_encryption
from .._encryption import CUSTOMER_KEY_HEADER, Encryption

_SSE = "x-amz-server-side-encryption"
_ON_EVERY_REQUEST = ("x-amz-expected-bucket-owner", "x-amz-request-payer")
# Other headers could change the operation (x-amz-copy-source), or belong to the client.
_ALLOWED = re.compile(
    r"cache-control|expires|content-(type|encoding|language|disposition)"
    r"|x-amz-(acl|tagging|storage-class|website-redirect-location|server-side-encryption)"
    r"|x-amz-(meta|grant|object-lock|server-side-encryption)-[-0-9a-z!#$%&'*+.^_`|~]+"
)


@dataclass(frozen=True, repr=False)
class ObjectHeaders:
    """The headers of an upload's requests. A PutObject has those of `create` and `commit`."""

    common: Mapping[str, str]  # the others include these
    create: Mapping[str, str]
    part: Mapping[str, str]
    commit: Mapping[str, str]
    checksum: bool  # whether the data gets a CRC

    @classmethod
    def of(
        cls,
        config: Config,
        headers: Mapping[str, str] | None,
        *,
        overwrite: bool,
        if_match: str | None = None,
    ) -> ObjectHeaders:
        conditions = {} if overwrite else {"if-none-match": "*"}
        if if_match is not None:
            if not overwrite:
                raise ValueError("if_match contradicts overwrite=False; drop one of them")
            conditions["if-match"] = '"' + _check_value("if_match", if_match).strip('"') + '"'
        given = {} if headers is None else _check(headers)
        encryption = _encryption(config, given)
        common = {name: given[name] for name in _ON_EVERY_REQUEST if name in given}
        part = {**common, **encryption.access_headers}
        locked = any(name.startswith("x-amz-object-lock-") for name in given)
        return cls(
            common=common,
            create={**encryption.create_headers, **given, **part},
            part=part,
            commit={**part, **conditions},
            checksum=config.checksum or locked,  # S3 demands one with Object Lock
        )


def _check(headers: object) -> dict[str, str]:
    if not isinstance(headers, Mapping):
        raise TypeError('headers must be a mapping, such as {"Content-Type": "text/csv"}')
    checked: dict[str, str] = {}
    for given, value in headers.items():
        name = str(given).strip().lower()
        if not (_ALLOWED.fullmatch(name) or name in _ON_EVERY_REQUEST):
            raise ValueError(
                f"{given!r} is not a header of an object; expected a name such as Content-Type, "
                "Cache-Control, x-amz-tagging or x-amz-meta-NAME"
            )
        if name in checked:
            raise ValueError(f"the header {name} is given twice; drop one of them")
        checked[name] = _check_value(f"the header {name}", value)
    return checked


def _check_value(subject: str, value: object) -> str:
    """The errors do not quote the value, which may be a key."""
    if not isinstance(value, str):
        raise TypeError(f"{subject} has type {type(value).__name__}; expected a str")
    text = value.strip()
    if not (text.isascii() and text.isprintable()):
        raise ValueError(
            f"{subject} must be printable ASCII; encode it, as with urllib.parse.quote"
        )
    return text


def _encryption(config: Config, given: Mapping[str, str]) -> Encryption:
    """Headers that choose a kind of encryption replace the client's. Other options add to it."""
    if CUSTOMER_KEY_HEADER in given:
        customer = Encryption.customer(given[CUSTOMER_KEY_HEADER])
        for name, value in customer.access_headers.items():
            if name != CUSTOMER_KEY_HEADER and given.get(name, value) != value:
                raise ValueError(f"the header {name} does not match the customer key; omit it")
        return check_encryption(customer, config.endpoints)
    return Encryption(given[_SSE], {}, {}) if _SSE in given else config.encryption
