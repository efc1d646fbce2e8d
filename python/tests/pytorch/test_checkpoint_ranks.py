"""Checkpoints of several processes."""

import os
import signal
import subprocess
import sys

import pytest
import torch
import torch._dynamo  # Optimizers import it; forked ranks inherit it.
import torch.distributed.checkpoint as dcp
from support import SINGLE_PROCESS, assert_same, blank, download, moved, run_ranks, upload
from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict
from torch.distributed.checkpoint.state_dict_saver import AsyncCheckpointerType
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.fsdp import fully_shard
from torch.distributed.tensor import DTensor, Shard, distribute_tensor
from torch.utils._pytree import tree_leaves, tree_map_only

from objstore_rdma import Client
from objstore_rdma.checkpoint import StorageReader, StorageWriter

pytestmark = pytest.mark.filterwarnings(SINGLE_PROCESS, "ignore:.*use of fork")

STOCK_LOAD = """
import sys
sys.modules["objstore_rdma"] = None  # Importing it now fails.
import torch, torch.distributed.checkpoint as dcp
state = torch.load("state.pt")
dcp.load(state, checkpoint_id=".")
torch.save(state, "state.pt")
"""


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield client


def mesh():
    return init_device_mesh("cpu", (torch.distributed.get_world_size(),))


def shard(tensor, dim):
    return distribute_tensor(tensor, mesh(), [Shard(dim)], src_data_rank=None)


def gather(state):
    return tree_map_only(DTensor, DTensor.full_tensor, state)


def tensor_bytes(state):
    return sum(leaf.nbytes for leaf in tree_leaves(state) if isinstance(leaf, torch.Tensor))


class Training:
    def __init__(self, sharded=True, **options):
        self.model = torch.nn.Sequential(torch.nn.Linear(512, 1001), torch.nn.Linear(1001, 1))
        if sharded:
            fully_shard(self.model, mesh=mesh())
        self.optimizer = torch.optim.AdamW(self.model.parameters(), **options)

    def step(self):
        self.model(torch.rand(4, 512)).sum().backward()
        self.optimizer.step()
        self.optimizer.zero_grad()

    def state_dict(self):
        model, optimizer = get_state_dict(self.model, self.optimizer)
        return {"model": model, "optimizer": optimizer}

    def load_state_dict(self, state):
        set_state_dict(
            self.model,
            self.optimizer,
            model_state_dict=state["model"],
            optim_state_dict=state["optimizer"],
        )


@pytest.mark.soak
def test_two_ranks_save_a_node_dies_and_three_ranks_load(cluster, client, bucket, tmp_path):
    path = f"s3://{bucket}/step-2"

    def save(rank):
        training = Training(lr=0.25, betas=(0.5, 0.75))
        training.step()
        training.step()
        dcp.save({"training": training}, storage_writer=StorageWriter(path, client))
        return gather(training.state_dict()), client.stats()

    def load(rank):
        training = Training()
        dcp.load({"training": training}, storage_reader=StorageReader(path, client))
        return gather(training.state_dict()), client.stats()

    def assert_moved_by_rdma(results):
        stats = [stats for _, stats in results]
        assert not any(rank.fallbacks for rank in stats)
        assert sum(rank.dc_bytes for rank in stats) >= size
        assert sum(rank.dc_bytes + rank.rc_bytes + rank.http_bytes for rank in stats) <= 1.05 * size
        assert size <= sum(access["Bytes"] for access in cluster.accesses())
        cluster.forget_accesses()

    saved = run_ranks(2, save)
    expected = saved[0][0]
    size = tensor_bytes(expected)
    assert expected["optimizer"]["param_groups"][0]["betas"] == (0.5, 0.75)
    assert expected["optimizer"]["state"]["0.weight"]["step"] == 2
    assert_moved_by_rdma(saved)

    cluster.kill(1)
    loaded = run_ranks(3, load)
    for state, _ in loaded:
        assert_same(state, expected)
    assert_moved_by_rdma(loaded)

    download(cluster, bucket, "step-2/", tmp_path)
    torch.save({"training": Training(sharded=False).state_dict()}, tmp_path / "state.pt")
    subprocess.run([sys.executable, "-I", "-c", STOCK_LOAD], cwd=tmp_path, check=True)
    assert_same(torch.load(tmp_path / "state.pt")["training"], expected)


def test_resharding_between_any_dimensions_reads_only_the_slices(cluster, client, bucket, tmp_path):
    tensors = {f"{old}{new}": torch.rand(5, 7, 2001) for old in range(3) for new in range(3)}

    def save(rank):
        state = {name: shard(tensor, int(name[0])) for name, tensor in tensors.items()}
        dcp.save(state, storage_writer=StorageWriter(f"s3://{bucket}/ours", client))
        dcp.save(state, checkpoint_id=tmp_path / "stock")
        writer = dcp.HuggingFaceStorageWriter(str(tmp_path / "hf"), save_distributed=True)
        dcp.save(state, storage_writer=writer)

    def load(rank):
        for folder in ["ours", "stock", "hf"]:
            state = {name: shard(tensor, int(name[1])) for name, tensor in blank(tensors).items()}
            before = moved(client)
            dcp.load(state, storage_reader=StorageReader(f"s3://{bucket}/{folder}", client))
            assert_same(gather(state), tensors, folder)
            size = sum(tensor.to_local().nbytes for tensor in state.values())
            assert size <= moved(client) - before <= 1.05 * size, folder

    run_ranks(2, save)
    upload(cluster, tmp_path / "stock", bucket, "stock/")
    upload(cluster, next(tmp_path.rglob("*.safetensors")).parent, bucket, "hf/")
    run_ranks(3, load)

    client.delete(bucket, next(client.list_objects(bucket, "hf/shard")).key)
    with pytest.raises(ValueError, match="a file is missing"):
        StorageReader(f"s3://{bucket}/hf", client).read_metadata()


def test_a_killed_rank_leaves_the_previous_checkpoint(client, bucket):
    path, old = f"s3://{bucket}", torch.rand(100)

    def save(rank):
        writer = StorageWriter(path, client)
        dcp.save({"w": shard(old, 0)}, storage_writer=writer)
        if rank == 1:
            client.put_from = lambda *_: os.kill(os.getpid(), signal.SIGKILL)
        with pytest.raises(RuntimeError):
            dcp.save({"w": shard(old + 1, 0)}, storage_writer=writer)

    run_ranks(2, save, exit_codes=[0, -signal.SIGKILL])
    state = {"w": torch.zeros(100)}
    dcp.load(state, storage_reader=StorageReader(path, client))
    assert_same(state, {"w": old})


def test_ranks_must_agree_on_the_checkpoint(client, bucket):
    def work(rank):
        state, path = {"w": shard(torch.rand(100), 0)}, f"s3://{bucket}/{rank}"
        with pytest.raises(dcp.CheckpointException, match="distcp is missing"):
            dcp.save(state, storage_writer=StorageWriter(path, client))
        for name in range(2):
            dcp.save(state, storage_writer=StorageWriter(f"s3://{bucket}/{name}", client))
        with pytest.raises(dcp.CheckpointException, match="different checkpoints"):
            dcp.load(state, storage_reader=StorageReader(path, client))

    run_ranks(2, work)


@pytest.mark.parametrize(
    ("kind", "ranks"), [("thread", 2), pytest.param("process", 1, marks=pytest.mark.soak)]
)
def test_async_save_stores_the_state_at_the_call(client, bucket, kind, ranks):
    path, weight = f"s3://{bucket}", torch.rand(100, 100)
    replicated = {name: torch.rand(7) for name in "abcde"}  # each rank writes some

    def save(rank):
        if kind == "process":
            # Otherwise PyTorch picks a free port, which another process may take before it binds.
            store = torch.distributed.TCPStore("127.0.0.1", 0, is_master=True)
            os.environ.update(
                DCP_USE_PREFIX_STORE="1", MASTER_ADDR="127.0.0.1", MASTER_PORT=str(store.port)
            )
        sharded, writer = shard(weight.clone(), 1), StorageWriter(path, client)
        for step in range(2):
            future = dcp.async_save(
                {"w": sharded, "step": step} | replicated,
                storage_writer=writer,
                async_checkpointer_type=AsyncCheckpointerType(kind),
            )
            sharded.to_local().add_(1)
            future.result()

    run_ranks(ranks, save)
    state = {"w": torch.zeros(100, 100), "step": None} | blank(replicated)
    dcp.load(state, storage_reader=StorageReader(path, client))
    assert_same(state, {"w": weight + 1, "step": 1} | replicated)
