"""The oldest PyTorch whose `weights_only` keeps a checkpoint from running code."""

import runpy
from contextlib import nullcontext

import pytest
import torch

from objstore_rdma import _torch


@pytest.mark.parametrize(
    ("version", "is_refused"),
    [("2.5.1+cu124", True), ("2.6.0a0+ecf3bae", False), ("2.10.0", False)],
)
def test_an_older_version_is_refused(monkeypatch, version, is_refused):
    monkeypatch.setattr(torch, "__version__", version)
    with pytest.raises(ImportError, match=r"2\.6 or later") if is_refused else nullcontext():
        runpy.run_path(_torch.__file__)
