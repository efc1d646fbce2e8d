"""Paths of the form s3://bucket/prefix."""

from __future__ import annotations

import os
import re
from typing import NamedTuple


class Folder(NamedTuple):
    """A bucket and a key prefix, which is empty or ends with a slash.

    pathlib drops the empty and "." components of "job//step-1", while S3 and s3fs keep them. So
    one path can mean two prefixes. `prefix` lacks those components, and `literal` has them, if any.
    """

    bucket: str
    prefix: str
    literal: str | None = None

    @classmethod
    def parse(cls, path: str | os.PathLike[str]) -> Folder:
        # pathlib turns "s3://" into "s3:/".
        match = re.fullmatch(r"s3a?://?([\w.-]+)(?:/(.*))?", os.fspath(path), re.I | re.S)
        if match is None:
            raise ValueError(f"{path!r} is not an S3 path; write it as s3://bucket/prefix")
        return cls.of(match[1], match[2] or "")

    @classmethod
    def of(cls, bucket: str, path: str) -> Folder:
        prefix = "".join(f"{part}/" for part in path.split("/") if part not in ("", "."))
        literal = path and path.removesuffix("/") + "/"
        return cls(bucket, prefix, None if literal == prefix else literal)

    def spellings(self) -> list[Folder]:
        """Returns a folder for each prefix, the normalized one first."""
        return [Folder(self.bucket, p) for p in (self.prefix, self.literal) if p is not None]

    @classmethod
    def is_valid(cls, path: str | os.PathLike[str]) -> bool:
        try:
            cls.parse(path)
        except ValueError:
            return False
        return True

    def __str__(self) -> str:
        return f"s3://{self.bucket}/{self.literal or self.prefix}"
