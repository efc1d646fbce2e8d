"""The import hook, with made-up libraries."""

import importlib
import importlib.util
import runpy
import sys
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import ModuleType, SimpleNamespace
from unittest import mock

import pytest


def start_hook(monkeypatch, value):
    """Runs the hook's module as the .pth file does, and returns its globals."""
    monkeypatch.setenv("OBJSTORE_RDMA", value)
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    return runpy.run_module("_objstore_hooks")


@pytest.fixture
def install(monkeypatch, tmp_path):
    """The function that extends the module "library"."""
    (tmp_path / "library.py").touch()
    (tmp_path / "unrelated.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    start_hook(monkeypatch, "auto")["_pending"]["library"] = "extension"
    extension = mock.Mock()
    with mock.patch.dict(sys.modules, extension=extension):
        yield extension.install


@pytest.mark.parametrize(("value", "finders"), [(" ", 0), ("off", 0), (" OFF ", 0), ("auto", 1)])
def test_the_variable_decides_whether_imports_are_watched(monkeypatch, value, finders):
    before = len(sys.meta_path)
    start_hook(monkeypatch, value)
    assert len(sys.meta_path) == before + finders


def test_other_modules_keep_their_loader(install):
    assert type(importlib.util.find_spec("unrelated").loader) is SourceFileLoader


def test_a_library_is_extended_once(install):
    early = importlib.util.find_spec("library")
    library = importlib.import_module("library")
    importlib.reload(library)
    early.loader.exec_module(ModuleType("library"))  # which has no __spec__
    install.assert_called_once_with(library)


def test_a_failed_extension_does_not_fail_the_import(install, caplog):
    install.side_effect = AttributeError("no _submit")
    importlib.import_module("library")
    assert caplog.messages == ["library uses HTTP: no _submit"]


def test_a_finder_without_find_spec_is_skipped(install):
    sys.meta_path.insert(1, SimpleNamespace(find_module=lambda *_: None))
    importlib.import_module("library")
    install.assert_called_once()


@pytest.mark.parametrize("loader", [None, SimpleNamespace()], ids=["namespace", "legacy"])
def test_a_loader_without_exec_module_is_not_wrapped(install, loader):
    sys.meta_path.insert(1, SimpleNamespace(find_spec=lambda name, *_: ModuleSpec(name, loader)))
    assert importlib.util.find_spec("library").loader is loader
