"""The API check lets additions pass, and reports each kind of change that breaks a caller."""

import pytest

from apidiff import incompatible_changes

PACKAGE = {
    "__init__.py": """
from ._types import Entry, Info
from .client import Client
__all__ = ["Client", "Entry", "Info"]
""",
    "_types.py": """
LIMIT = 1024
@dataclass(frozen=True)
class Info:
    key: str
    size: int = field(default=0, repr=False)
class Entry(NamedTuple):
    start: int
def helper(): ...
""",
    "client.py": """
from ._types import LIMIT
class Client(storage.Reader):
    def __init__(self, endpoint, *, threads=16):
        self.endpoint, self._pool = endpoint, None
    def get(self, bucket, key, size=1 << 10, **options): ...
    @classmethod
    def of(cls, *urls): ...
    @property
    def closed(self): ...
    def __enter__(self): ...
    def _open(self): ...
""",
    "errors.py": """
class Error(Exception): ...
class S3Error(Error):
    def __init__(self, message, status=0):
        self.status = status
class NotFoundError(S3Error): ...
""",
}


@pytest.fixture
def changes(tmp_path):
    """Returns the report for one replacement in the package's source."""

    def compare(before, after):
        assert sum(source.count(before) for source in PACKAGE.values()) == 1
        for folder, text in (("old", before), ("new", after)):
            (tmp_path / folder).mkdir()
            for name, source in PACKAGE.items():
                (tmp_path / folder / name).write_text(source.replace(before, text))
        return incompatible_changes(tmp_path / "old", tmp_path / "new")

    return compare


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("threads=16", "timeout=1, threads: int = 16"),
        ("*, threads", "threads"),
        ("1 << 10,", "LIMIT, offset=0,"),
        ("key, size", "key='', size"),
        ("def _open(self)", "def put(self, key)"),
        ("self._pool", "self._other"),
        ("def helper()", "def other()"),
        ("@property\n    def closed(self): ...", "closed = False"),
        ("repr=False)", "repr=False)\n    etag: str = ''"),
        ("class NotFoundError(S3Error)", "class Gone(S3Error): ...\nclass NotFoundError(Gone)"),
    ],
)
def test_compatible_changes_pass(changes, before, after):
    assert changes(before, after) == []


@pytest.mark.parametrize(
    ("before", "after", "report"),
    [
        ('"Entry", ', "", "Entry: removed"),
        ("import Entry, Info", "import Entry", "Info: removed"),
        ("def get(", "def fetch(", "Client.get: removed"),
        ("def __enter__", "def _enter", "Client.__enter__: removed"),
        ("self.endpoint,", "self._endpoint,", "Client.endpoint: removed"),
        ("self.status =", "self.code =", "errors.NotFoundError.status: removed"),
        ("bucket, key", "bucket, name", "Client.get: parameter key was removed or renamed"),
        ("bucket, key", "bucket, /, key", "Client.get: parameter bucket was removed or renamed"),
        (", **options", "", "Client.get: parameter options was removed or renamed"),
        ("bucket, key", "key, bucket", "Client.get: parameter key is no longer at position 2"),
        ("key, size", "key, *, size", "Client.get: parameter size is no longer at position 3"),
        ("=16", "=8", "Client.__init__: parameter threads no longer has the default 16"),
        ("=16", "", "Client.__init__: parameter threads no longer has the default 16"),
        ("=16", "=16, region", "Client.__init__: the new parameter region is required"),
        ("default=0", "default=1", "Info.__init__: parameter size no longer has the default 0"),
        ("key: str", "key: str\n    tag: str", "Info.__init__: the new parameter tag is required"),
        ("(frozen=True)", "", "Info: no longer frozen"),
        ("start: int", "start: int\n    end: int = 0", "Entry: no longer a tuple of 1"),
        ("@classmethod", "", "Client.of: no longer a classmethod function"),
        ("@property", "", "Client.closed: no longer an attribute"),
        ("def get(", "async def get(", "Client.get: no longer a function"),
        ("(storage.Reader)", "", "Client: no longer a subclass of Reader"),
        (
            "S3Error(Error)",
            "S3Error(OSError)",
            "errors.NotFoundError: no longer a subclass of Error",
        ),
        (
            "(Exception): ...",
            "(Exception):\n    def __init__(self, a, b): ...",
            "errors.Error.__init__: the new parameter b is required",
        ),
    ],
)
def test_breaking_changes_are_reported(changes, before, after, report):
    assert report in changes(before, after)


def test_a_missing_release_is_an_error(tmp_path):
    with pytest.raises(ValueError, match="no public names"):
        incompatible_changes(tmp_path, tmp_path)
