"""Server-side encryption, as the headers that ask for it."""

from __future__ import annotations

import base64
import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field

_SSE = "x-amz-server-side-encryption"
CUSTOMER_KEY_HEADER = f"{_SSE}-customer-key"
_KEY_BYTES = 32


@dataclass(frozen=True)
class Encryption:
    """How the store encrypts new objects. Make one with `s3`, `kms` or `customer`."""

    mode: str
    # For requests that start an object, and for those that use an existing object or upload.
    create_headers: Mapping[str, str] = field(repr=False, hash=False)
    access_headers: Mapping[str, str] = field(repr=False, hash=False)

    @classmethod
    def s3(cls) -> Encryption:
        """SSE-S3: encrypt under the cluster's default master key."""
        return cls("SSE-S3", {_SSE: "AES256"}, {})

    @classmethod
    def kms(cls, key: str | None = None, context: Mapping[str, str] | None = None) -> Encryption:
        """SSE-KMS: encrypt under the master key with this name or ARN, or the default one."""
        headers = {_SSE: "aws:kms"}
        if key is not None:
            if not isinstance(key, str):
                raise TypeError("pass a KMS key's name; Encryption.customer takes a key's bytes")
            if not re.fullmatch(r"[!-~]+", key.strip()):
                raise ValueError(f"KMS key {key!r}: expected a name or ARN in ASCII without spaces")
            headers[f"{_SSE}-aws-kms-key-id"] = key.strip()
        if context:
            pairs = dict(context)
            if not all(isinstance(text, str) for text in (*pairs, *pairs.values())):
                raise TypeError("the encryption context must map strings to strings")
            headers[f"{_SSE}-context"] = _base64(json.dumps(pairs).encode())
        return cls("SSE-KMS", headers, {})

    @classmethod
    def customer(cls, key: bytes | bytearray | memoryview | str) -> Encryption:
        """SSE-C: encrypt under 32 bytes, or their hex or base64, which the store does not keep.

        This needs HTTPS. The client then reads only objects with this key, except that a batch
        also reads those without a customer key. A pickled client contains the key.
        """
        raw = _decode_key(key.strip()) if isinstance(key, str) else bytes(memoryview(key))
        if len(raw) != _KEY_BYTES:
            raise ValueError(f"the customer key has {len(raw)} bytes; expected {_KEY_BYTES}")
        headers = {
            f"{_SSE}-customer-algorithm": "AES256",
            CUSTOMER_KEY_HEADER: _base64(raw),
            f"{CUSTOMER_KEY_HEADER}-md5": _base64(hashlib.md5(raw, usedforsecurity=False).digest()),
        }
        return cls("SSE-C", headers, headers)


BUCKET_DEFAULT = Encryption("bucket default", {}, {})


def _decode_key(text: str) -> bytes:
    if re.fullmatch(r"[0-9a-fA-F]{64}", text):
        return bytes.fromhex(text)
    if re.fullmatch(r"[0-9a-zA-Z+/_-]{43}=?", text):
        return base64.urlsafe_b64decode(text.rstrip("=") + "=")
    raise ValueError("the customer key must be 32 bytes, 64 hexadecimal digits or 44 of base64")


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
