"""Adds the object data that s3fs moves by itself to the report at exit."""

from __future__ import annotations

from collections.abc import Mapping

from .._stats import body_size, count_library_bytes


def count_call(
    method: str, parameters: Mapping[str, object], response: Mapping[str, int], *, other_store: bool
) -> None:
    """Count one of s3fs's successful calls."""
    reason = "unsupported" if other_store else "option"
    if method == "get_object":
        count_library_bytes(reason, response.get("ContentLength", 0))
    elif method in ("put_object", "upload_part"):
        count_library_bytes(reason, body_size(parameters.get("Body")))
