"""A checkpoint that an earlier package has saved loads in this one. Its metadata is a pickle."""

import os
import subprocess
import sys

import torch
import torch.distributed.checkpoint as dcp

from objstore_rdma.checkpoint import StorageReader

SAVE = """
import sys, torch, torch.distributed.checkpoint as dcp
import objstore_rdma as old
from objstore_rdma.checkpoint import StorageWriter

assert old.__file__.startswith(sys.argv[2])
dcp.save({"w": torch.arange(5), "step": 7}, storage_writer=StorageWriter(sys.argv[1]))
"""


def test_a_released_checkpoint_loads(bucket, monkeypatch):
    monkeypatch.setenv("OBJSTORE_RDMA", "require")
    url, path = f"s3://{bucket}/checkpoint", os.environ["E2E_RELEASED_PATH"]
    command = [sys.executable, "-c", SAVE, url, path]
    subprocess.check_call(command, env=os.environ | {"PYTHONPATH": path})

    state = {"w": torch.zeros(5, dtype=torch.int64), "step": 0}
    dcp.load(state, storage_reader=StorageReader(url))
    assert (state["w"].tolist(), state["step"]) == ([0, 1, 2, 3, 4], 7)
