"""NotFoundError makes a job start from scratch, so only a path without a checkpoint raises it."""

import json
from pathlib import Path

import pytest
import torch
import torch.distributed.checkpoint as dcp
from support import SINGLE_PROCESS, load_checkpoint, put_model

from harness import wait_until
from objstore_rdma import Client
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.dataset import ObjectDataset
from objstore_rdma.errors import NotFoundError, S3Error, UnreadableCheckpointError
from objstore_rdma.safetensors import iter_weights, save_file
from proxy import Answer, proxy

pytestmark = pytest.mark.filterwarnings(SINGLE_PROCESS, "ignore:fsync not supported")


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield client


def save(client, path, step, **options):
    dcp.save({"step": torch.tensor(step)}, storage_writer=StorageWriter(path, client, **options))


def save_with_s3fs(path, step, **options):
    dcp.save({"step": torch.tensor(step)}, checkpoint_id=path, **options)


def step_at(client, path):
    reader = StorageReader(path, client)
    reader.read_metadata()
    return load_checkpoint({"step": torch.tensor(-1)}, reader)["step"].item()


@pytest.mark.parametrize("name", ["a//b", "a/./b", "/a", "a//", "a/../b", "é +%2F#=&.safetensors"])
def test_we_resume_and_replace_what_pytorch_saved(client, bucket, name):
    path = f"s3://{bucket}/{name}"
    with pytest.raises(NotFoundError):
        step_at(client, path)
    save_with_s3fs(path, 1)
    assert step_at(client, StorageReader(path, client).checkpoint_id) == 1
    with pytest.raises(dcp.CheckpointException, match="already has a checkpoint"):
        save(client, path, 2, overwrite=False)
    save(client, path, 2)
    assert step_at(client, path) == 2
    assert sum(info.key.endswith(".metadata") for info in client.list_objects(bucket)) == 1


def test_a_first_save_uses_the_normalized_path(client, bucket):
    path = f"s3://{bucket}/a//b"
    save(client, path, 1)
    client.put_bytes(bucket, "a//b/rng.pt", b"written through s3fs")
    assert step_at(client, path) == step_at(client, Path(path)) == 1


@pytest.mark.filterwarnings("ignore:.*two checkpoints")
def test_the_newer_of_two_spellings_wins(cluster, client, bucket):
    path, seconds = f"s3://{bucket}/a//b", {}
    save_with_s3fs(path, 1)
    save(client, Path(path), 2)

    def with_times(call):
        answer = call.forward()
        if "last-modified" in answer.headers:
            second = seconds["literal" if "//" in call.path else "normalized"]
            answer.headers["last-modified"] = f"Thu, 01 Jan 2026 00:00:0{second} GMT"
        return answer

    with proxy(cluster.endpoints[0], with_times) as url, Client(url, transport="http") as timed:
        seconds.update(literal=1, normalized=1)
        with pytest.raises(UnreadableCheckpointError, match="equally old"):
            step_at(timed, path)
        seconds.update(normalized=2)
        with pytest.warns(RuntimeWarning, match="two checkpoints; using 'a/b/"):
            assert step_at(timed, path) == 2
        seconds.update(literal=3)
        assert step_at(timed, path) == 1
        save(timed, path, 3)
        assert step_at(timed, path) == 3
        client.put_bytes(bucket, "a//b/.metadata", b"damaged")
        with pytest.raises(ValueError, match="cannot load"):
            step_at(timed, path)


def test_models_with_unusual_paths(client, bucket):
    state = {"step": torch.tensor(1)}
    (file,) = put_model(client, bucket, "a//b/", [state])
    put_model(client, bucket, "folder.safetensors/", [state])
    save_file(client, bucket, "bare", state)
    for name in ["a//b", file, "a//b/model.safetensors.index.json", "folder.safetensors", "bare"]:
        assert step_at(client, f"s3://{bucket}/{name}") == 1
        assert dict(iter_weights(f"s3://{bucket}/{name}", client)) == state


def test_what_a_path_without_a_loadable_checkpoint_raises(client, bucket):
    cases = [
        (["-2/.metadata"], NotFoundError, "neither"),
        (["/config.json", "/logs/events"], NotFoundError, "neither"),
        (["/__0_0.distcp", "/common.pt"], NotFoundError, "interrupted"),
        (["/__0_0.distcp", "/.metadata.tmp"], UnreadableCheckpointError, "rename"),
        (["/pytorch_model.bin"], UnreadableCheckpointError, "library"),
        (["/global_step1/states.pt"], UnreadableCheckpointError, "library"),
        (["/step-1/.metadata"], UnreadableCheckpointError, "that folder"),
        (["/unet/model.safetensors"], UnreadableCheckpointError, "that folder"),
        ([""], ValueError, "torch.load"),
    ]
    for i, (files, error, message) in enumerate(cases):
        for file in files:
            client.put_bytes(bucket, f"{i}{file}", b"PK\3\4\0\0\10\10")
        with pytest.raises(error, match=message):
            step_at(client, f"s3://{bucket}/{i}")
    save_with_s3fs(f"s3://{bucket}/what?", 1)
    with pytest.raises(UnreadableCheckpointError, match="rename"):
        step_at(client, f"s3://{bucket}/what?")
    save_with_s3fs(f"s3://{bucket}/ranks", 1, use_collectives=False)
    with pytest.raises(UnreadableCheckpointError, match="use_collectives=False"):
        step_at(client, f"s3://{bucket}/ranks")


def test_a_missing_data_file_is_not_a_missing_checkpoint(client, bucket):
    save(client, f"s3://{bucket}", 1)
    client.delete(bucket, next(client.list_objects(bucket, "__")).key)
    with pytest.raises(UnreadableCheckpointError, match="distcp"):
        step_at(client, f"s3://{bucket}")


def test_a_save_that_commits_during_the_search_is_found(client, bucket, monkeypatch):
    def save_first(*args):
        monkeypatch.undo()
        save(client, f"s3://{bucket}", 1)
        return client.list_objects(*args)

    monkeypatch.setattr(client, "list_objects", save_first)
    assert step_at(client, f"s3://{bucket}") == 1


def test_the_404_of_a_proxy_proves_nothing(cluster):
    with (
        proxy(cluster.endpoints[0], lambda _: Answer(404, {}, b"")) as url,
        Client(url, transport="http") as client,
        pytest.raises(S3Error, match="cannot tell") as caught,
    ):
        step_at(client, "s3://bucket/run")
    assert not isinstance(caught.value, NotFoundError)


def test_a_user_who_may_read_only_some_folders(cluster, client, bucket, tmp_path):
    arn = f"arn:aws:s3:::{bucket}"
    allowed = {"s3:ListBucket": arn, "s3:GetObject": [f"{arn}/a/b/*", f"{arn}/new/*"]}
    rules = [{"Effect": "Allow", "Action": a, "Resource": r} for a, r in allowed.items()]
    (tmp_path / "policy").write_text(json.dumps({"Version": "2012-10-17", "Statement": rules}))
    keys = {"access_key": bucket.replace("-", ""), "secret_key": bucket * 2}
    (tmp_path / "keys").write_text(json.dumps(keys))
    cluster.admin("policy", "put", bucket, tmp_path / "policy")
    cluster.admin("user", "add", bucket, "--policy", bucket, "--key-file", tmp_path / "keys")
    save(client, f"s3://{bucket}/a/b", 1)
    save_with_s3fs(f"s3://{bucket}//new", 2)

    def is_known():
        try:
            return user.head(bucket, "a/b/.metadata")
        except S3Error:
            return False

    with Client(cluster.endpoints[0], credentials=tuple(keys.values()), transport="http") as user:
        wait_until(is_known, "the new user")
        client.put_bytes(bucket, "a//b/.metadata", b"of another user")
        with pytest.warns(RuntimeWarning, match="forbidden path"):
            assert step_at(user, f"s3://{bucket}/a//b") == 1
        with pytest.raises(NotFoundError):
            step_at(user, f"s3://{bucket}/new")
        with pytest.raises(S3Error, match="403"):
            step_at(user, f"s3://{bucket}//new")
        with pytest.raises(S3Error, match="403"):
            ObjectDataset(f"s3://{bucket}//new", user, keys=[".metadata"])
        client.put_bytes(bucket, "new", b"")  # a folder's marker
        with pytest.raises(NotFoundError):
            step_at(user, f"s3://{bucket}/new")
        client.put_bytes(bucket, "new", b"weights")
        with pytest.raises(S3Error, match="403"):
            step_at(user, f"s3://{bucket}/new")
