"""Sharded Hugging Face models, through iter_weights and load_into."""

import subprocess
import sys

import pytest
import torch
from support import assert_same, blank, put_model, samples
from torch.multiprocessing.reductions import StorageWeakRef

import objstore_rdma
from objstore_rdma import Client
from objstore_rdma.errors import NotFoundError, PreconditionError, UnreadableCheckpointError
from objstore_rdma.safetensors import iter_weights, load_into, save_file


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield client


@pytest.fixture(params=["iter_weights", "load_into"])
def check(request, client, bucket):
    """Asserts that a key has exactly the expected tensors."""

    def check(key, expected):
        if request.param == "iter_weights":
            pairs = list(iter_weights(f"s3://{bucket}/{key}", client))
            assert len(pairs) == len(expected)
            state = dict(pairs)
        else:
            state = blank(expected)
            assert load_into(client, bucket, key, state).unread == ()
        assert_same(state, expected)

    return check


def test_the_weight_map_selects_files_and_tensors(client, bucket, check):
    first, second = samples("bfloat16 float8_e4m3fn"), {"large": torch.rand(300, 300)}
    files = put_model(client, bucket, "m/", [first, blank(first) | second])
    for stray in ["consolidated.safetensors", "consolidated.safetensors.index.json"]:
        client.put_bytes(bucket, f"m/{stray}", b"not read")
    for key in ["m", "m/", "m/model.safetensors.index.json"]:
        check(key, first | second)
    check(files[0], first)

    save_file(client, bucket, files[1], first)
    with pytest.raises(ValueError, match="lacks 'large'"):
        check("m", first)
    client.put_bytes(bucket, files[1], b"")
    with pytest.raises(ValueError, match=r"00002\.safetensors is not a valid"):
        check("m", first)
    client.delete(bucket, files[1])
    with pytest.raises(UnreadableCheckpointError, match=files[1]):
        check("m", first)


def test_folders_without_an_index(client, bucket, check):
    first, second = samples("int8"), samples("float32")
    with pytest.raises(NotFoundError):
        check("", first)
    save_file(client, bucket, "model.safetensors", first)
    save_file(client, bucket, "consolidated.safetensors", second)
    check("", first)
    put_model(client, bucket, "m/", [first, second], index=False)
    check("m", first | second)
    save_file(client, bucket, "m/model.safetensors", first)
    with pytest.raises(ValueError, match="is in both"):
        check("m", first)


def test_a_part_of_a_tensor_is_not_taken_for_the_whole(client, bucket, check):
    for at in (0, 2):
        sharding = {"DCP_SHARDING_INFO": f'{{"a": {{"saved_offsets": [{at}]}}}}'}
        save_file(client, bucket, f"{at}.safetensors", {"a": torch.ones(2)}, sharding)
    with pytest.raises(ValueError, match="StorageReader"):
        check("", {"a": torch.ones(2)})


def test_the_result_of_load_into_is_the_files_version(client, bucket):
    save_file(client, bucket, "m", {"a": torch.ones(1)})
    assert {load_into(client, bucket, "m", {})} == {client.head(bucket, "m")}
    client.put_bytes(bucket, "m", b"")
    with pytest.raises(ValueError, match="only 0 bytes"):
        load_into(client, bucket, "m", {})


@pytest.mark.parametrize("transport", ["dc", "rc", "http"])
def test_yielded_tensors_belong_to_the_caller(cluster, bucket, transport):
    shards = [{f"{i}.{n}": torch.rand(n) for n in (1, 64, 70_000)} for i in range(3)]
    with Client(cluster.endpoints, transport=transport) as client:
        put_model(client, bucket, "", shards)
        for read_ahead in (0, 600_000):
            kept = dict(iter_weights(f"s3://{bucket}", client, read_ahead=read_ahead))
            assert_same(kept, shards[0] | shards[1] | shards[2])
        for tensor in kept.values():
            assert tensor.untyped_storage().nbytes() == tensor.nbytes
            assert tensor.untyped_storage().resizable()  # A slice of a block is not.
        weights = iter_weights(f"s3://{bucket}", client)
        for _ in kept:
            dropped = StorageWeakRef(next(weights)[1].untyped_storage())
            assert dropped.expired()


@pytest.mark.parametrize("versioned", [False, True])
def test_a_replaced_file_is_never_mixed_in(cluster, client, bucket, versioned):
    if versioned:
        cluster.s3.put_bucket_versioning(
            Bucket=bucket, VersioningConfiguration={"Status": "Enabled"}
        )
    # The large tensors hold back the small ones, which then share a batch.
    large = {name: torch.rand(1000) for name in "abc"}
    shards = [large | {"d": torch.rand(2)}, {"e": torch.rand(2)}]
    files = put_model(client, bucket, "", shards)
    weights = iter_weights(f"s3://{bucket}", client, read_ahead=1000)
    state = dict([next(weights)])
    put_model(client, bucket, "new/", [shards[0], blank(shards[1])])
    client.put_bytes(bucket, files[1], client.get_bytes(bucket, "new/" + files[1]))
    if versioned:
        assert_same(state | dict(weights), shards[0] | shards[1])
    else:
        with pytest.raises(PreconditionError, match=files[1]):
            dict(weights)


def test_the_arguments_of_iter_weights(client, bucket):
    put_model(client, bucket, "", [{"a": torch.ones(1)}, {"b": torch.ones(1)}])
    with torch.device("meta"), torch.inference_mode():
        state = dict(objstore_rdma.iter_weights(f"s3://{bucket}", names=["b"]))
    assert_same(state, {"b": torch.ones(1)})
    with pytest.raises(KeyError, match="no tensor 'c'"):
        next(iter_weights(f"s3://{bucket}", client, names="c"))
    with pytest.raises(ValueError, match="s3://bucket/prefix"):
        iter_weights("organization/model")
    with pytest.raises(ValueError, match="read_ahead"):
        iter_weights(f"s3://{bucket}", read_ahead=-1)


def test_importing_the_package_does_not_import_pytorch():
    script = "from objstore_rdma import *; import sys; assert 'torch' not in sys.modules"
    subprocess.run([sys.executable, "-c", script], check=True)
