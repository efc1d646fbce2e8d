"""Paths of the form s3://bucket/prefix."""

from __future__ import annotations

import os
import re
from typing import NamedTuple


class Folder(NamedTuple):
    """A bucket and a key prefix, which is empty or ends with a slash."""

    bucket: str
    prefix: str

    @classmethod
    def parse(cls, path: str | os.PathLike[str]) -> Folder:
        # pathlib turns "s3://" into "s3:/", and drops empty and "." components.
        match = re.fullmatch(r"s3a?://?([\w.-]+)(?:/(.*))?", os.fspath(path), re.I | re.S)
        if match is None:
            raise ValueError(f"{path!r} is not an S3 path; write it as s3://bucket/prefix")
        parts = (match[2] or "").split("/")
        return cls(match[1], "".join(f"{part}/" for part in parts if part not in ("", ".")))

    @classmethod
    def is_valid(cls, path: str | os.PathLike[str]) -> bool:
        try:
            cls.parse(path)
        except ValueError:
            return False
        return True

    def __str__(self) -> str:
        return f"s3://{self.bucket}/{self.prefix}"
