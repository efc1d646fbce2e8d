"""What the package of release 0.5 has pickled or saved loads in this one."""

import os
import pickle
import subprocess
import sys

import torch
import torch.distributed.checkpoint as dcp

import objstore_rdma as ours
from objstore_rdma.checkpoint import StorageReader

SAVE = """
import pickle, sys, torch, torch.distributed.checkpoint as dcp
import objstore_rdma as old
from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.dataset import ObjectDataset

assert old.__file__.startswith(sys.argv[2])
bucket, client, fs = sys.argv[1], old.Client(threads=3), ObjstoreFileSystem()
url = f"s3://{bucket}/checkpoint"
info = client.put_from(bucket, "data/key", b"bytes")
writer, reader, file = StorageWriter(url, client), StorageReader(url), fs.open(f"{bucket}/data/key")
metadata = dcp.save({"w": torch.arange(5), "step": 7}, storage_writer=writer)
reader.read_metadata()
file.seek(2)
values = [
    info, old.BatchEntry("k", 1), client.head_batch(bucket, ["data/key"])[0], old.Stats(1),
    old.Encryption.kms("k"), old.TemporaryCredentials("a", "b"), old.deadline, old.UploadStream,
]
dataset, error = ObjectDataset(f"s3://{bucket}/data", client), old.NotFoundError("gone", 404, "X")
pickle.dump((values, client, writer, reader, metadata, fs, file, dataset, error), sys.stdout.buffer)
"""


def test_pickles_and_checkpoints_load(bucket, monkeypatch):
    monkeypatch.setenv("OBJSTORE_RDMA", "require")
    path = os.environ["E2E_RELEASED_PATH"]
    command = [sys.executable, "-c", SAVE, bucket, path]
    saved = subprocess.check_output(command, env=os.environ | {"PYTHONPATH": path})
    values, client, writer, reader, metadata, fs, file, dataset, error = pickle.loads(saved)

    assert values == [
        client.head(bucket, "data/key"),
        ours.BatchEntry("k", 1),
        client.head_batch(bucket, ["data/key"])[0],
        ours.Stats(1),
        ours.Encryption.kms("k"),
        ours.TemporaryCredentials("a", "b"),
        ours.deadline,
        ours.UploadStream,
    ]
    assert (fs.cat(f"{bucket}/data/key"), file.read(), dataset[0]) == (b"bytes", b"tes", b"bytes")
    assert (type(error), error.status) == (ours.NotFoundError, 404)
    assert set(metadata.state_dict_metadata) == {"w", "step"}
    for step, loader in (7, reader), (8, StorageReader(f"s3://{bucket}/checkpoint")):
        state = {"w": torch.zeros(5, dtype=torch.int64), "step": 0}
        dcp.load(state, storage_reader=loader)
        assert (state["w"].tolist(), state["step"]) == ([0, 1, 2, 3, 4], step)
        dcp.save(state | {"step": 8}, storage_writer=writer)
