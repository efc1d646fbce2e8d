"""A quantized tensor is never converted without its scale."""

import pytest
import torch
import torch.distributed.checkpoint as dcp
from support import (
    SINGLE_PROCESS,
    CommittingPlanner,
    assert_same,
    blank,
    load_checkpoint,
    put_model,
    run_ranks,
)

from objstore_rdma import Client
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.safetensors import load_into, save_file

FP8 = torch.float8_e4m3fn
WEIGHT = {"m.weight": torch.full((4,), 448.0).to(FP8)}
SCALE = {"m.weight_scale_inv": torch.tensor([0.05 / 448])}

pytestmark = pytest.mark.filterwarnings(SINGLE_PROCESS, "ignore:.*use of fork")


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield client


@pytest.fixture(params=["load_into", "StorageReader"])
def load(request, client, bucket):
    """Returns the unread names."""

    def load(key, state):
        if request.param == "load_into":
            return load_into(client, bucket, key, state).unread
        load_checkpoint(state, reader := StorageReader(f"s3://{bucket}/{key}", client))
        return reader.unread

    return load


def test_the_scales_of_common_quantizers_are_named(client, bucket, load):
    pairs = [
        (FP8, "weight", "weight_scale_inv"),
        (FP8, "weight", "scale"),
        (FP8, "weight", "scale_weight"),
        (FP8, "weight", "qscale_weight"),
        (FP8, "down_proj", "down_proj_scale"),
        (torch.int8, "weight", "weight_scale"),
        (torch.int8, "weight", "SCB"),
        (torch.int8, "weight._data", "weight._scale"),
        (torch.int8, "_weight_qdata", "_weight_scale"),
        (torch.uint8, "weight", "weight.absmax"),
        (torch.uint8, "down_proj_blocks", "down_proj_scales"),
        (torch.uint8, "W_q", "scale"),
        (torch.int32, "qweight", "scales"),
        (torch.int32, "weight_packed", "weight_scale"),
        (torch.uint32, "weight", "scales"),
    ]
    stored = {"bias": torch.ones(4)}
    for i, (dtype, name, scale) in enumerate(pairs):
        stored |= {f"{i}.{name}": torch.ones(4).to(dtype), f"{i}.{scale}": torch.ones(1)}
    save_file(client, bucket, "m.safetensors", stored)
    for i, (_, name, scale) in enumerate(pairs):
        state = {"bias": torch.zeros(4), f"{i}.{name}": torch.zeros(4, dtype=torch.bfloat16)}
        with pytest.raises(ValueError, match=f"without '{i}.{scale}'"):
            load("m.safetensors", state)
        assert not any(tensor.any() for tensor in state.values())


def test_ordinary_loads_pass_and_report_what_they_left(client, bucket, load):
    plain = {
        "cast.weight": torch.ones(4).to(FP8),
        "norm.weight": torch.ones(4).half(),
        "norm.count": torch.ones(4, dtype=torch.int32),
    }
    stored = (
        WEIGHT | SCALE | plain | {"cast.input_scale": torch.ones(1), "norm.scale": torch.ones(1)}
    )
    save_file(client, bucket, "m.safetensors", stored)
    converted = [{name: t.float() for name, t in part.items()} for part in (plain, WEIGHT | SCALE)]
    for expected in [stored, WEIGHT, *converted]:
        state = blank(expected)
        assert load("m.safetensors", state) == tuple(sorted(stored.keys() - expected))
        assert_same(state, expected)


@pytest.mark.parametrize("index", [True, False])
def test_a_scale_in_another_shard(client, bucket, load, index):
    first, _ = put_model(client, bucket, "m/", [WEIGHT, SCALE | {"b": torch.ones(1)}], index)
    state = {"m.weight": torch.zeros(4)}
    for key in ["m", first]:
        with pytest.raises(ValueError, match=r"Unread tensors: 'm.weight_scale_inv', 'b'"):
            load(key, state)
    save_file(client, bucket, "m/unrelated.safetensors", WEIGHT)
    unscaled, _ = put_model(client, bucket, "cast/", [WEIGHT, {"b": torch.ones(1)}], index)
    for key in ["m/unrelated.safetensors", unscaled]:
        assert load(key, state) == ()


def test_a_tensor_that_the_weight_map_omits_is_unread(client, bucket, load):
    (file,) = put_model(client, bucket, "m/", [WEIGHT])
    save_file(client, bucket, file, WEIGHT | SCALE)
    assert load("m", blank(WEIGHT)) == tuple(SCALE)


def test_packed_weights_are_explained(client, bucket):
    packed, scale = torch.ones(2, dtype=torch.uint8), torch.ones(1)
    stored = {"a.weight": packed, "a.weight.absmax": scale, "b.qweight": packed, "b.scales": scale}
    save_file(client, bucket, "m", stored)
    with pytest.raises(ValueError, match="absmax"):
        load_into(client, bucket, "m", {"a.weight": torch.zeros(4)})
    with pytest.raises(KeyError, match=r"b\.scales.*quantized"):
        load_into(client, bucket, "m", {"b.weight": torch.zeros(4)})


def test_a_checkpoint_needs_some_rank_to_read_the_scale(client, bucket):
    path = f"s3://{bucket}"
    dcp.save({"model": WEIGHT | SCALE, "step": 1}, storage_writer=StorageWriter(path, client))
    reader, state = StorageReader(path, client), {"m.weight": torch.zeros(4)}
    for planner in [None, CommittingPlanner()]:
        with pytest.raises(ValueError, match=r"without 'model.m.weight_scale_inv'"):
            load_checkpoint({"model": state}, reader, planner=planner)

    def load(rank):
        dcp.load({"model": blank(SCALE) if rank else state}, storage_reader=reader)
        return reader.unread

    assert run_ranks(2, load) == [("step",)] * 2
