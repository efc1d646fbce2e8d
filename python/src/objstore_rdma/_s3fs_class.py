"""Makes `s3fs.S3FileSystem()` return the file system that s3:// URLs get.

Binding the name to our subclass would miss `s3fs.core.S3FileSystem`, and would change the base of
other people's subclasses. So the class stays, and fsspec's metaclass constructs ours in its place.
Equal arguments then give one instance with one listing cache, by either way, as with plain s3fs.
"""

from __future__ import annotations

from functools import wraps
from types import ModuleType

from ._versions import describe_unknown


def install(s3fs: ModuleType) -> None:
    if problem := describe_unknown(s3fs):
        raise ImportError(problem)
    plain = s3fs.S3FileSystem
    metaclass = type(plain)
    construct = metaclass.__call__

    @wraps(construct)
    def construct_ours(cls: type, /, *args: object, **kwargs: object) -> object:
        if cls is plain:
            import _objstore_fsspec

            cls = _objstore_fsspec.S3FileSystem  # type: ignore[assignment]
        if cls.__module__ == "objstore_rdma._fsspec.filesystem":
            # So that S3FileSystem.clear_instance_cache() forgets our instances too.
            cls._cache = plain._cache  # type: ignore[attr-defined]
        return construct(cls, *args, **kwargs)

    metaclass.__call__ = construct_ours
