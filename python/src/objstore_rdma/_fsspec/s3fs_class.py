"""Makes `s3fs.S3FileSystem()` return the file system that s3:// URLs get.

Binding the name to our subclass would miss `s3fs.core.S3FileSystem`, and would change the base of
other people's subclasses. So the class stays, and fsspec's metaclass constructs ours in its place.
Equal arguments then give one instance with one listing cache, by either way, as with plain s3fs.
"""

from __future__ import annotations

from functools import wraps
from types import ModuleType
from typing import Any, TypeAlias

from .unsupported import can_extend

_Class: TypeAlias = Any  # a subclass of fsspec.AbstractFileSystem, which has no type annotations


def install(s3fs: ModuleType) -> None:
    if not can_extend():
        return
    plain = s3fs.S3FileSystem
    _serialize_as(plain)
    methods = _methods_of(plain)
    metaclass = type(plain)
    construct = metaclass.__call__

    @wraps(construct)
    def construct_ours(cls: _Class, /, *args: object, **kwargs: object) -> object:
        if cls is plain and _methods_of(plain) == methods:  # ours would bypass a patched method
            import _objstore_fsspec

            chosen = _objstore_fsspec.S3FileSystem
            cls = chosen if _is_ours(chosen) else plain
        if not _is_ours(cls):
            return construct(cls, *args, **kwargs)
        cls._cache = plain._cache  # for S3FileSystem.clear_instance_cache()
        instance = construct(cls, *args, **kwargs)
        plain._latest = cls._latest  # for S3FileSystem.current()
        return instance

    metaclass.__call__ = construct_ours


def _is_ours(cls: object) -> bool:
    return getattr(cls, "__module__", "") == "objstore_rdma._fsspec.filesystem"


def _methods_of(cls: type) -> dict[str, object]:
    return {name: value for name, value in vars(cls).items() if callable(value)}


def _serialize_as(plain: _Class) -> None:
    """A pickle or JSON text may be read on a host that lacks this package."""
    reduce, to_dict = plain.__reduce__, plain.to_dict

    def reduce_as_plain(fs: object) -> object:
        if not _is_ours(type(fs)):
            return reduce(fs)
        make, (_, *arguments) = reduce(fs)
        return make, (plain, *arguments)

    @wraps(to_dict)
    def to_dict_as_plain(fs: object, **options: object) -> object:
        fields, cls = to_dict(fs, **options), type(fs)
        if _is_ours(cls):  # the separator depends on fsspec's version
            name = fields["cls"].replace(cls.__module__, plain.__module__)
            fields["cls"] = name.replace(cls.__name__, plain.__name__)
        return fields

    plain.__reduce__ = reduce_as_plain
    plain.to_dict = to_dict_as_plain
