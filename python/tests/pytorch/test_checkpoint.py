"""What one process can save and load."""

import fractions
import json
import pickle

import pytest
import torch
import torch.distributed.checkpoint as dcp
from safetensors.torch import save as safetensors_bytes
from support import SINGLE_PROCESS, assert_same, blank, download, moved, samples, upload
from torch.distributed.checkpoint.format_utils import dcp_to_torch_save

from objstore_rdma import Client
from objstore_rdma._torch import writer
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.errors import NotFoundError, S3Error, UnreadableCheckpointError

pytestmark = pytest.mark.filterwarnings(SINGLE_PROCESS)

VALUES = {"step": 7, "run": {"name": "a", "betas": (0.9, 0.99), "best": None}}


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield client


@pytest.fixture
def tensors():
    return samples("bool uint16 int64 float8_e4m3fn bfloat16 float32 complex128") | {
        "large": torch.rand(512, 1024),
        "view": torch.rand(100)[10:20],
        "channels_last": torch.rand(2, 3, 4, 5).to(memory_format=torch.channels_last),
        "conjugate": torch.rand(4, dtype=torch.complex64).conj(),
    }


def blank_values():
    return {"step": 0, "run": {"name": "", "betas": (), "best": 1}}


def load(state, path, client, planner=None, **options):
    dcp.load(state, storage_reader=StorageReader(path, client, **options), planner=planner)
    return state


@pytest.mark.parametrize(("save", "files"), [(dcp.save, 2), (dcp.async_save, 3)])
def test_we_and_pytorch_load_our_checkpoint(
    cluster, bucket, tensors, tmp_path, monkeypatch, save, files
):
    monkeypatch.setattr(writer, "_FILE_BYTES", 1 << 20)
    path = f"s3://{bucket}/run"
    tensors["tied"] = tensors["view"].detach()
    with torch.inference_mode():
        saved = save(tensors | VALUES, storage_writer=StorageWriter(), checkpoint_id=path)
    if save is dcp.async_save:
        saved.result()
    state = blank(tensors) | blank_values()
    dcp.load(state, storage_reader=StorageReader(), checkpoint_id=path)
    assert_same(state, tensors | VALUES)

    download(cluster, bucket, "run/", tmp_path)
    assert len(list(tmp_path.glob("*.distcp"))) == files
    dcp_to_torch_save(tmp_path, tmp_path / "all.pt")
    assert_same(torch.load(tmp_path / "all.pt"), tensors | VALUES)


@pytest.mark.parametrize(("transposed", "files"), [(False, 1), (True, 3)])
def test_copies_of_tensors_end_a_file(client, bucket, monkeypatch, transposed, files):
    monkeypatch.setattr(writer, "_COPIED_BYTES", 80_000)
    state = {
        name: torch.rand(100, 100).T if transposed else torch.rand(100, 100) for name in "abcdef"
    }
    dcp.save(state, storage_writer=StorageWriter(f"s3://{bucket}", client))
    assert sum(info.key.endswith(".distcp") for info in client.list_objects(bucket)) == files
    assert_same(load(blank(state), f"s3://{bucket}", client), state)


def test_we_load_a_checkpoint_of_pytorch(cluster, client, bucket, tensors, tmp_path):
    dcp.save(tensors | VALUES, checkpoint_id=tmp_path)
    upload(cluster, tmp_path, bucket)
    assert_same(load(blank(tensors) | blank_values(), f"s3://{bucket}", client), tensors | VALUES)
    assert moved(client) <= 1.05 * sum(tensor.nbytes for tensor in tensors.values())

    client.put_bytes(bucket, "__0_0.distcp", b"short")
    with pytest.raises(dcp.CheckpointException, match="is truncated: it has 5"):
        load(blank(tensors), f"s3://{bucket}", client)
    client.delete(bucket, "__0_0.distcp")
    with pytest.raises(dcp.CheckpointException, match=r"a file is missing.*distcp"):
        load(blank(tensors), f"s3://{bucket}", client)


class Tagged(torch.Tensor):
    pass


def test_tensor_subclasses_go_through_pytorch(client, bucket):
    path, a, b = f"s3://{bucket}", torch.rand(3), torch.rand(3)
    with pytest.warns(RuntimeWarning, match="loading 'a' will need"):
        dcp.save({"a": a.as_subclass(Tagged), "b": b}, storage_writer=StorageWriter(path, client))
    with torch.serialization.safe_globals([Tagged]):
        state = load({"a": torch.zeros(3), "b": torch.zeros(3).as_subclass(Tagged)}, path, client)
    assert_same(state, {"a": a, "b": b})


def test_a_planner_may_reuse_one_temporary_tensor(client, bucket):
    class Doubling(dcp.DefaultLoadPlanner):
        temporary = torch.empty(3)

        def resolve_tensor(self, item):
            return self.temporary

        def commit_tensor(self, item, tensor):
            super().resolve_tensor(item).copy_(2 * tensor)

    state = {"a": torch.rand(3), "b": torch.rand(3)}
    dcp.save(state, storage_writer=StorageWriter(f"s3://{bucket}", client))
    loaded = load(blank(state), f"s3://{bucket}", client, Doubling())
    assert_same(loaded, {name: 2 * tensor for name, tensor in state.items()})


def test_other_classes_load_only_from_trusted_checkpoints(client, bucket):
    path, third = f"s3://{bucket}", fractions.Fraction(1, 3)
    with pytest.warns(RuntimeWarning, match="loading 'value' will need"):
        metadata = dcp.save({"value": third}, storage_writer=StorageWriter(path, client))
    with pytest.raises(dcp.CheckpointException, match="weights_only=False to StorageReader"):
        load({"value": None}, path, client)
    metadata.planner_data = third
    client.put_bytes(bucket, ".metadata", pickle.dumps(metadata))
    with pytest.raises(ValueError, match=r"fractions\.Fraction"):
        StorageReader(path, client).read_metadata()
    assert load({"value": None}, path, client, weights_only=False) == {"value": third}

    for damaged in [b"", pickle.dumps(metadata)[:50], pickle.dumps({})]:
        client.put_bytes(bucket, ".metadata", damaged)
        with pytest.raises(ValueError, match=r"/\.metadata"):
            StorageReader(path, client).read_metadata()


def test_hugging_face_folders(client, bucket):
    path, first, second = f"s3://{bucket}/hf", samples("bfloat16"), samples("int64")
    both = first | second
    for name, contents in {"1": first, "2": second, "original/all": blank(both)}.items():
        client.put_bytes(bucket, f"hf/{name}.safetensors", safetensors_bytes(contents))
    assert_same(load(blank(both), path, client), both)

    client.put_bytes(bucket, "hf/variant.safetensors", safetensors_bytes(blank(both)))
    with pytest.raises(ValueError, match="is in both"):
        StorageReader(path, client).read_metadata()
    assert_same(load(blank(first), f"{path}/1.safetensors", client), first)

    files = dict.fromkeys(first, "1.safetensors") | dict.fromkeys(second, "2.safetensors")
    index = "model.safetensors.index.json"
    client.put_bytes(bucket, f"hf/{index}", json.dumps({"weight_map": files}).encode())
    assert_same(load(blank(both), path, client), both)
    client.delete(bucket, "hf/2.safetensors")
    with pytest.raises(UnreadableCheckpointError, match=r"2\.safetensors"):
        StorageReader(f"{path}/{index}", client).read_metadata()
    client.put_bytes(bucket, f"hf/{index}", b"{")
    with pytest.raises(ValueError, match="no valid weight_map"):
        StorageReader(path, client).read_metadata()


def test_the_weight_map_decides_unless_a_single_file_competes(client, bucket):
    def put_map(**files):
        text = json.dumps({"weight_map": files})
        client.put_bytes(bucket, "model.safetensors.index.json", text.encode())

    path, first = f"s3://{bucket}", {"a": torch.rand(2), "b": torch.rand(2)}
    second = blank(first)
    client.put_bytes(bucket, "1", safetensors_bytes(first))
    client.put_bytes(bucket, "2", safetensors_bytes(second))
    put_map(a="1", b="2")
    assert_same(load(blank(first), path, client), {"a": first["a"], "b": second["b"]})
    put_map(c="1")
    with pytest.raises(ValueError, match="lacks 'c'"):
        StorageReader(path, client).read_metadata()
    client.put_bytes(bucket, "model.safetensors", safetensors_bytes(first))
    with pytest.raises(ValueError, match="several models"):
        StorageReader(path, client).read_metadata()


def test_partial_folders_are_refused(client, bucket):
    reader = StorageReader(f"s3://{bucket}", client)
    client.put_bytes(bucket, "m-00001-of-00002.safetensors", safetensors_bytes(samples("int8")))
    with pytest.raises(UnreadableCheckpointError, match="1 of the 2 files"):
        reader.read_metadata()
    client.put_bytes(bucket, "m-00002-of-00002.safetensors", safetensors_bytes(samples("bool")))
    reader.read_metadata()
    client.put_bytes(bucket, "__0_0.distcp", b"interrupted")
    with pytest.raises(UnreadableCheckpointError, match="distcp files"):
        reader.read_metadata()


def test_a_missing_bucket_is_not_a_missing_checkpoint(client):
    with pytest.raises(S3Error, match="bucket") as caught:
        StorageReader("s3://misspelled/run", client).read_metadata()
    assert not isinstance(caught.value, NotFoundError)
