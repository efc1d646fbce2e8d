"""Values that share memory, change during a save, or are not dense tensors."""

import collections
import datetime
import io
import threading
from pathlib import Path

import numpy as np
import pytest
import torch
import torch.distributed.checkpoint as dcp
from support import SINGLE_PROCESS, assert_same, blank, run_ranks
from torch.distributed._shard import sharded_tensor, sharding_spec
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.tensor import DTensor, Shard

from objstore_rdma import Client
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.safetensors import load_into, save_file

pytestmark = pytest.mark.filterwarnings(SINGLE_PROCESS, "ignore:.*use of fork")


@pytest.fixture
def writer(cluster, bucket):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield StorageWriter(f"s3://{bucket}/run", client)


def load(state, writer):
    dcp.load(state, storage_reader=StorageReader(writer.checkpoint_id, writer.client))
    return state


def test_tied_destinations_keep_the_last_value(writer, bucket):
    # Converting "a" delays its write until after the transfer.
    state, tied = {"b": torch.ones(2), "a": torch.full((3,), 2)}, torch.zeros(3)
    dcp.save(state, storage_writer=writer)
    load({"a": tied, "b": tied[1:]}, writer)
    assert tied.tolist() == [2, 1, 1]
    save_file(writer.client, bucket, "file", state)
    load_into(writer.client, bucket, "file", {"b": tied[1:], "a": tied})
    assert tied.tolist() == [2, 2, 2]


def test_async_save_copies_every_kind_of_value(writer):
    def save(rank):
        changed = threading.Event()

        class Waiting(dcp.DefaultSavePlanner):
            def create_local_plan(self):
                changed.wait()
                return super().create_local_plan()

        plain, local, steps = torch.ones(2), torch.ones(2), [1]
        sharded = sharded_tensor.ones(sharding_spec.ChunkShardingSpec(0, ["rank:0/cpu"]), 2)
        distributed = DTensor.from_local(local, init_device_mesh("cpu", (1,)), [Shard(0)])
        state = {"a": plain, "b": sharded, "c": distributed, "steps": steps}
        future = dcp.async_save(state, storage_writer=writer, planner=Waiting())
        for tensor in plain, local, sharded.local_tensor():
            tensor.zero_()
        steps.clear()
        changed.set()
        future.result()

    run_ranks(1, save)
    ones = dict.fromkeys("abc", torch.ones(2))
    assert_same(load(blank(ones) | {"steps": None}, writer), ones | {"steps": [1]})


@pytest.mark.parametrize("method", ["resolve_data", "lookup_object", "transform_object"])
def test_a_save_planner_may_reuse_one_buffer(writer, method):
    buffer, state = torch.empty(3), {"a": torch.rand(3), "b": torch.rand(3)}

    def through_buffer(*args):
        return buffer.copy_(getattr(dcp.DefaultSavePlanner, method)(*args))

    planner = type("Planner", (dcp.DefaultSavePlanner,), {method: through_buffer})()
    dcp.save(state, storage_writer=writer, planner=planner)
    assert_same(load(blank(state), writer), state)


def test_sparse_tensors_are_refused(writer):
    dcp.save({"a": torch.eye(2)}, storage_writer=writer)
    sparse = {"a": torch.eye(2).to_sparse()}
    with pytest.raises(dcp.CheckpointException, match=r"'a'.*to_dense"):
        dcp.save(sparse, storage_writer=writer)
    with pytest.raises(dcp.CheckpointException, match=r"'a'.*to_dense"):
        load(sparse, writer)


@pytest.mark.filterwarnings("error:loading")
def test_ordinary_state_loads_by_default(writer):
    state = {
        "rate": np.cos(1),
        "random": np.random.get_state(),
        "version": torch.__version__,
        "path": Path("a/b"),
        "window": collections.deque([1.5], maxlen=3),
        "time": datetime.datetime.now(datetime.timezone.utc),
        "empty": b"",
        "set": {1},
    }
    allowed = set(torch.serialization.get_safe_globals())
    dcp.save(state | {"file": io.BytesIO(b"\xff")}, storage_writer=writer)
    loaded = load(dict.fromkeys([*state, "file"]), writer)
    assert loaded.pop("file").read() == b"\xff"
    assert repr(loaded) == repr(state)
    assert set(torch.serialization.get_safe_globals()) == allowed


def test_object_arrays_and_attributes_are_not_plain_data(writer):
    file = io.BytesIO()
    file.name = "a"
    for value in np.array([None]), file:
        with pytest.warns(RuntimeWarning, match="loading 'a' will need"):
            dcp.save({"a": value}, storage_writer=writer)
        with pytest.raises(dcp.CheckpointException, match="weights_only=False to StorageReader"):
            load({"a": None}, writer)
