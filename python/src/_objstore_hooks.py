"""Extends boto3 and s3fs when a program imports them. objstore_rdma.pth imports this module.

That happens at the start of every Python process that has OBJSTORE_RDMA, and most of them never use
S3. So this module lies outside the package, and imports it only after one of the two libraries.
The import of a library never fails because of us: without its extension it works as before.
"""

from __future__ import annotations

import importlib
import os
import sys
from importlib.machinery import ModuleSpec

TYPE_CHECKING = False  # importing typing would double the cost of this module
if TYPE_CHECKING:
    from collections.abc import Sequence
    from importlib.abc import Loader
    from types import ModuleType

# The module whose `install` runs after each import. boto3 imports this one for its first S3 client.
_pending = {
    "boto3.s3.inject": "objstore_rdma._boto3.hooks",
    "s3fs": "objstore_rdma._fsspec.s3fs_class",
}


class _Finder:
    """Lets the finders after it find a module, and wraps their loader."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name not in _pending:
            return None
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            spec = finder.find_spec(name, path, target) if hasattr(finder, "find_spec") else None
            if spec is not None:
                if spec.loader is not None and hasattr(spec.loader, "exec_module"):
                    spec.loader = _Loader(spec.loader)  # type: ignore[assignment]
                return spec
        return None


class _Loader:
    """Acts as another loader, and extends the module once that has run it."""

    def __init__(self, loader: Loader) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> object:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        if module.__spec__ is not None:
            module.__spec__.loader = module.__loader__ = self._loader
        self._loader.exec_module(module)
        if extension := _pending.pop(module.__name__, None):
            _install(extension, module)


def _install(extension: str, module: ModuleType) -> None:
    try:
        importlib.import_module(extension).install(module)
    except Exception as error:  # noqa: BLE001 - the library works without us
        import logging

        library = module.__name__.partition(".")[0]
        logging.getLogger("objstore_rdma").warning("%s uses HTTP: %s", library, error)


if os.environ.get("OBJSTORE_RDMA", "").strip().lower() not in ("", "off"):
    sys.meta_path.insert(0, _Finder())
