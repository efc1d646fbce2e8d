"""The checksum of uploads.

It is nearly all of an upload's CPU time. Python has only CRC32, so the processor's much faster
CRC32C instruction is used if awscrt is installed.
"""

from __future__ import annotations

import base64
import zlib
from collections.abc import Callable
from typing import cast

_Function = Callable[[memoryview], int]


def _choose() -> tuple[str, _Function]:
    try:
        from awscrt.checksums import crc32c
    except ImportError:
        return "CRC32", zlib.crc32
    return "CRC32C", cast(_Function, crc32c)  # it takes any buffer


ALGORITHM, _crc = _choose()


def checksum(data: memoryview) -> str:
    """Return the value of S3's header for ALGORITHM."""
    return base64.b64encode(_crc(data).to_bytes(4, "big")).decode()
