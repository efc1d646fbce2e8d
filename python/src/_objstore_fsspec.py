"""The target of objstore-rdma's entry points in the group fsspec.specs.

fsspec imports this module for every s3:// URL once the package is installed. It lies outside the
package so that a program that has not set OBJSTORE_RDMA imports nothing else of ours.
"""

import os


def _is_enabled() -> bool:
    if os.environ.get("OBJSTORE_RDMA", "").strip().lower() in ("", "off"):
        return False
    from objstore_rdma._environment import rdma_mode
    from objstore_rdma._fsspec.unsupported import can_extend

    return rdma_mode() != "off" and can_extend()


def __getattr__(name: str) -> object:
    if name != "S3FileSystem":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    try:
        import s3fs
    except ImportError:
        from fsspec.registry import known_implementations

        # fsspec replaced its usual advice when it registered the entry points.
        for protocol in ("s3", "s3a"):
            known_implementations[protocol]["err"] = "Install s3fs to access S3"
        raise
    if not _is_enabled():
        return s3fs.S3FileSystem
    from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem

    return ObjstoreFileSystem
