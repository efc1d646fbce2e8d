import random
from pathlib import Path
from unittest import mock

import pytest
import torch
from torch.utils.data import DataLoader, DistributedSampler, get_worker_info

from objstore_rdma import Client
from objstore_rdma.dataset import ObjectDataset
from objstore_rdma.errors import NotFoundError, PreconditionError

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork")

OBJECTS = {f"é {i // 4}/{i}": random.Random(i).randbytes(i * 9001) for i in range(8)}


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield client


@pytest.fixture
def path(client, bucket):
    for key, data in OBJECTS.items():
        client.put_from(bucket, f"train/{key}", data)
    client.put_bytes(bucket, "train/marker/", b"")
    client.put_bytes(bucket, "train-old/0", b"other")
    return f"s3://{bucket}/train"


def with_counter(key, data):
    return key, bytes(data), get_worker_info().dataset.client.stats().dc_bytes


@pytest.mark.parametrize(
    ("start", "workers"), [("fork", 2), pytest.param("spawn", 1, marks=pytest.mark.soak)]
)
def test_workers_use_rdma_after_their_parent(client, path, start, workers):
    assert client.stats().dc_bytes > 0
    dataset = ObjectDataset(path, client, transform=with_counter)
    loader = DataLoader(
        dataset, batch_size=4, num_workers=workers, multiprocessing_context=start, collate_fn=list
    )
    batches = list(loader)
    assert [sample[:2] for batch in batches for sample in batch] == list(OBJECTS.items())
    assert sum(batch[0][2] for batch in batches[-workers:]) == sum(map(len, OBJECTS.values()))
    assert list(ObjectDataset(path, client)) == list(OBJECTS.values())


def test_ranks_share_an_epoch_with_one_request_per_batch(client, path):
    seen = []
    with mock.patch.object(client, "get_batch", wraps=client.get_batch) as get_batch:
        for rank in range(2):
            dataset = ObjectDataset(path, client)
            for batch in DataLoader(dataset, 2, sampler=DistributedSampler(dataset, 2, rank)):
                seen += batch
    assert sorted(seen) == sorted(OBJECTS.values())
    assert get_batch.call_count == 4


def test_listed_keys_become_tensors_without_a_copy(client, path):
    keys = ["é 1/5", "é 0/1", "é 1/5"]
    dataset = ObjectDataset(
        path, client, keys=keys, transform=lambda _, data: torch.frombuffer(data, dtype=torch.uint8)
    )
    batch = dataset.__getitems__(torch.arange(3))
    assert dataset[-2].numpy().tobytes() == OBJECTS[dataset.key(-2)]
    assert [sample.numpy().tobytes() for sample in batch] == [OBJECTS[key] for key in keys]
    assert all(sample.data_ptr() % 64 == 0 for sample in batch)


def test_the_getitem_of_a_subclass_is_used(client, path):
    class Lengths(ObjectDataset):
        def __getitem__(self, index):
            return len(super().__getitem__(index))

    assert next(iter(DataLoader(Lengths(path, client), 2))).tolist() == [0, 9001]


def test_missing_and_changed_objects_are_named(client, bucket, path):
    with pytest.raises(ValueError, match="has no objects"):
        ObjectDataset(path + "ing", client)
    with pytest.raises(NotFoundError, match="absent"):
        ObjectDataset(path, client, keys=["absent"])
    dataset = ObjectDataset(path, client)
    client.put_bytes(bucket, "train/é 0/1", bytes(10_000))
    with pytest.raises(PreconditionError, match="0/1"):
        dataset[1]


def test_keys_may_be_paths_and_slices_are_refused(client, path):
    dataset = ObjectDataset(path, client, keys=[Path("é 0/1")])
    assert dataset[0] == OBJECTS["é 0/1"]
    with pytest.raises(TypeError, match="Subset"):
        dataset[:1]


def test_only_empty_markers_are_skipped(client, bucket):
    markers = ["_SUCCESS", "a/_SUCCESS", "a_$folder$", "a/.keep", ".gitkeep", "_started_12"]
    kept = {".hidden": b"", "NO_SUCCESS": b"", "_SUCCESS/0": b"", "_a": b"", "b/.keep": b"data"}
    for key, data in (dict.fromkeys(markers, b"") | kept).items():
        client.put_bytes(bucket, key, data)
    dataset = ObjectDataset(f"s3://{bucket}", client, transform=lambda k, data: (k, bytes(data)))
    assert dict(list(dataset)) == kept
    assert list(ObjectDataset(f"s3://{bucket}", client, keys=["_SUCCESS"])) == [b""]
    with pytest.raises(ValueError, match="other than markers"):
        ObjectDataset(f"s3://{bucket}/a", client)


def test_several_folders_take_one_request_per_bucket(client, bucket, path):
    client.create_bucket(f"{bucket}-2")
    client.put_bytes(f"{bucket}-2", "train-old/0", b"second")
    folders = [f"{path}-old", f"s3://{bucket}-2/train-old", Path(path)]
    dataset = ObjectDataset(folders, client, transform=lambda key, data: (key, bytes(data)))
    expected, order = [("0", b"other"), ("0", b"second"), *OBJECTS.items()], [9, 1, 0, 2, 1, -2]
    with mock.patch.object(client, "get_batch", wraps=client.get_batch) as get_batch:
        assert dataset.__getitems__(order) == [expected[i] for i in order]
    assert (len(dataset), get_batch.call_count) == (10, 2)
    for paths, keys, message in [
        ([], None, "at least one"),
        (folders, ["0"], "single folder"),
        ([path, path + "ing"], None, "training/ has no objects"),
    ]:
        with pytest.raises(ValueError, match=message):
            ObjectDataset(paths, client, keys=keys)


@pytest.mark.parametrize("keys", [None, ["0"]])
def test_either_spelling_of_a_folder_is_found(client, bucket, keys):
    path = f"s3://{bucket}/a//b"
    client.put_bytes(bucket, "a//b/0", b"literal")
    assert list(ObjectDataset(path, client, keys=keys)) == [b"literal"]
    client.put_bytes(bucket, "a/b/0", b"normalized")
    with pytest.raises(ValueError, match="have samples"):
        ObjectDataset(path, client, keys=keys)
    client.delete(bucket, "a//b/0")
    assert list(ObjectDataset(path, client, keys=keys)) == [b"normalized"]
