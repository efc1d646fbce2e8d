"""The check of other libraries' private parts, mostly with a made-up library."""

import ast
import re
import sys
from functools import wraps
from pathlib import Path
from types import ModuleType

import pytest

from objstore_rdma import _libraries

ROOT = Path(_libraries.__file__).parent


def instrumented(function):
    return wraps(function)(lambda *args: function(*args))  # noqa: PLW0108


class Base:
    @instrumented
    def __init__(self):
        self._inherited = None


class Thing(Base):
    def _exact(self, a, b): ...

    def _longer(self, a, b=None, *more, c=None, **options): ...

    def _demanding(self, a, *, b): ...


@pytest.fixture
def library(monkeypatch):
    monkeypatch.setitem(sys.modules, "library", module := ModuleType("library"))
    vars(module).update(Thing=Thing, __version__="1.9")
    return module


@pytest.mark.parametrize(
    ("entry", "exists"),
    [
        *(("Thing", True), ("Other", False), ("Other._exact", False)),
        *(("Thing._exact", True), ("Thing._inherited", True), ("Thing._renamed", False)),
        *(("Thing._exact(a, b)", True), ("Thing._exact(a, b, ...)", True)),
        *(("Thing._exact(b, a)", False), ("Thing._exact(a, ...)", False)),
        *(("Thing._exact(a, b, c)", False), ("Thing._renamed(a)", False)),
        *(("Thing._longer(a, ...)", True), ("Thing._longer(a, b)", False)),
        ("Thing._demanding(a, ...)", False),
    ],
)
def test_names_and_signatures(library, entry, exists):
    problem = _libraries.find_problem({"library": (entry,)})
    assert problem is None if exists else problem.startswith(f"library 1.9 lacks library.{entry};")


def test_a_missing_module_is_named(library):
    assert "lacks library.gone.Thing" in _libraries.find_problem({"library.gone": ("Thing",)})


@pytest.mark.parametrize(
    ("version", "is_good"),
    [("1.8.99", False), ("1.9.0", True), ("1.10rc1", True), ("99.0", True), ("main", False)],
)
def test_only_an_older_version_is_refused(library, monkeypatch, version, is_good):
    monkeypatch.setitem(_libraries._OLDEST, "library", (1, 9))
    library.__version__ = version
    problem = _libraries.find_problem({"library": ("Thing",)})
    assert problem == (
        None if is_good else f"library {version} is too old; install library 1.9 or later"
    )


@pytest.mark.parametrize(
    ("folder", "used"), [("_boto3", _libraries.BOTO3), ("_fsspec", _libraries.S3FS)]
)
def test_each_private_name_is_ours_or_is_checked(folder, used):
    def nodes(*files):
        return [node for file in files for node in ast.walk(ast.parse(file.read_bytes()))]

    ours = {"_get_running_loop", "_objstore_stays_plain"}
    for node in nodes(*ROOT.rglob("*.py")):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            ours.add(node.name)
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            ours.update([node.attr] if getattr(node.value, "id", "") == "self" else [])
    mentioned = set()
    for node in nodes(ROOT / "_handlers.py", *ROOT.glob(f"{folder}/*.py")):
        if isinstance(node, ast.Attribute):
            is_inherited = ast.unparse(node.value) == "super()"
            mentioned.update([node.attr] if is_inherited or node.attr not in ours else [])
        elif isinstance(node, ast.Constant) and node.value not in ours:
            mentioned.add(str(node.value))
    private = {name for name in mentioned if re.fullmatch("_[a-z][a-z0-9_]*", name)}
    checked = set(re.findall(r"\w+", str(used)))
    assert len(private) > 10
    assert private - checked <= {"_after_fork"}
