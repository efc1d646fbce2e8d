"""Keeps s3fs's cached listings from hiding files.

s3fs answers "absent" for a name that its folder's cached listing lacks. Another process may have
written the file since, and s3fs 2026.6 even caches the partial listing of a glob. A job then misses
its checkpoint. Without any cache, however, `get` and `info` would cost a request for each listed
file. So on objstore a cached entry may prove that something exists, and a missing one proves
nothing. Every listing therefore comes from the store.
"""

from __future__ import annotations

from contextvars import ContextVar

from fsspec.asyn import sync_wrapper

from .metadata import FailoverFileSystem

Entry = dict[str, object]

# One `find` or `glob` asks three times about its folder, and may reuse its own listings.
_own_listings: ContextVar[dict[str, list[Entry]] | None] = ContextVar("objstore_find", default=None)


class FreshListingFileSystem(FailoverFileSystem):
    def _cached_entries(self, path: str) -> list[Entry]:
        """Return what the cached listing of its folder has under this name."""
        return [e for e in self.dircache.get(self._parent(path), ()) if e["name"] == path]

    def _ls_from_cache(self, path: str) -> list[Entry] | None:
        """Serve `info` and `exists`. A folder's entry would hide a new file of the same name."""
        if self._nodes is None or not self._nodes.is_objstore:
            entries: list[Entry] | None = super()._ls_from_cache(path)
            return entries
        path = path.rstrip("/")
        files = [entry for entry in self._cached_entries(path) if entry["type"] == "file"]
        return (_own_listings.get() or {}).get(path) or files or None

    async def _lsdir(
        self, path: str, refresh: bool = False, *args: object, **kwargs: object
    ) -> object:
        if not await self._may_be_objstore(path):
            return await super()._lsdir(path, refresh, *args, **kwargs)
        if args or kwargs.get("delimiter") == "" or kwargs.get("prefix") or kwargs.get("versions"):
            return await super()._lsdir(path, True, *args, **kwargs)
        own = _own_listings.get()
        if own is not None and path in own:
            return own[path]
        self.dircache.pop(path, None)  # s3fs would keep it if the folder is now empty
        entries = await super()._lsdir(path, True, **kwargs)
        if own is not None:
            own[path] = entries
        return entries

    async def _find(self, path: str, *args: object, **kwargs: object) -> object:
        root = self._strip_protocol(path)
        if await self._may_be_objstore(root):  # s3fs would omit the folders that it has cached
            for folder in [name for name in self.dircache if f"{name}/".startswith(f"{root}/")]:
                self.dircache.pop(folder, None)
        outer = _own_listings.get()
        _own_listings.set({})
        try:
            return await super()._find(path, *args, **kwargs)
        finally:
            _own_listings.set(outer)

    find = sync_wrapper(_find)

    async def _isdir(self, path: str) -> bool:
        path = self._strip_protocol(path).strip("/")
        if "/" not in path or not await self._may_be_objstore(path):
            return bool(await super()._isdir(path))
        if _own_listings.get() is None and (entries := self._cached_entries(path)):
            return any(entry["type"] == "directory" for entry in entries)
        try:
            return bool(await self._lsdir(path))
        except FileNotFoundError:
            return False

    isdir = sync_wrapper(_isdir)
