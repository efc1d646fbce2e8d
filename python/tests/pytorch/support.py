"""Sample tensors, copies between folders and buckets, and forked ranks."""

import datetime
import json
import math
import multiprocessing
import pickle
import tempfile
from pathlib import Path

import safetensors.torch
import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp

from harness import PATIENCE_SECONDS

SINGLE_PROCESS = "ignore:torch.distributed is disabled"


def noise(dtype, *shape):
    """A tensor of random bits."""
    count = math.prod(shape) * dtype.itemsize
    if count == 0:
        return torch.empty(shape, dtype=dtype)
    bits = torch.randint(2 if dtype == torch.bool else 256, (count,), dtype=torch.uint8)
    return bits.view(dtype).reshape(shape)


def samples(dtypes):
    """Tensors of each named type: odd-sized, empty and without dimensions."""
    return {
        f"{name}{shape}": noise(getattr(torch, name), *shape)
        for name in dtypes.split()
        for shape in [(3, 5), (2, 0), ()]
    }


def blank(tensors):
    return {name: noise(tensor.dtype, *tensor.shape) for name, tensor in tensors.items()}


def assert_same(actual, expected, path="state"):
    """Compares nested values, and tensors bit by bit."""
    if isinstance(expected, dict):
        assert actual.keys() == expected.keys(), path
        for name in expected:
            assert_same(actual[name], expected[name], f"{path}.{name}")
    elif isinstance(expected, torch.Tensor):
        assert (actual.dtype, actual.shape) == (expected.dtype, expected.shape), path
        assert expected.numel() == 0 or torch.equal(_bits(actual), _bits(expected)), path
    else:
        assert actual == expected, path


def _bits(tensor):
    return torch.empty(tensor.numel(), dtype=tensor.dtype).copy_(tensor.flatten()).view(torch.uint8)


def mutations(data, rng, count):
    """Yields copies of `data` with a few bytes replaced, inserted or removed."""
    for _ in range(count):
        mutant = bytearray(data)
        for _ in range(rng.randint(1, 3)):
            at = rng.randrange(len(mutant))
            new = rng.choice([b"", rng.randbytes(1), bytes([rng.choice(data)])])
            mutant[at : at + rng.choice([0, 1, 1, 1])] = new
        yield bytes(mutant)


def moved(client):
    stats = client.stats()
    return stats.dc_bytes + stats.rc_bytes + stats.http_bytes


def upload(cluster, folder, bucket, prefix=""):
    for file in folder.iterdir():
        cluster.s3.put_object(Bucket=bucket, Key=prefix + file.name, Body=file.read_bytes())


def put_model(client, bucket, prefix, shards, index=True):
    """Stores a file for each dict, as Hugging Face does, and returns their keys."""
    files = [f"model-{i + 1:05}-of-{len(shards):05}.safetensors" for i in range(len(shards))]
    weight_map = {}
    for file, shard in zip(files, shards, strict=True):
        client.put_bytes(bucket, prefix + file, safetensors.torch.save(shard))
        weight_map = dict.fromkeys(shard, file) | weight_map
    if index:
        text = json.dumps({"weight_map": weight_map})
        client.put_bytes(bucket, prefix + "model.safetensors.index.json", text.encode())
    return [prefix + file for file in files]


def load_checkpoint(state, reader, **options):
    """Does as dcp.load, but returns the state, and raises the reader's own exception."""
    try:
        dcp.load(state, storage_reader=reader, **options)
    except dcp.CheckpointException as error:
        raise error.failures[0][0] from None
    return state


class CommittingPlanner(dcp.DefaultLoadPlanner):
    """Makes the reader take one tensor at a time."""

    def commit_tensor(self, item, tensor):
        pass


def download(cluster, bucket, prefix, folder):
    for entry in cluster.s3.list_objects_v2(Bucket=bucket, Prefix=prefix)["Contents"]:
        body = cluster.s3.get_object(Bucket=bucket, Key=entry["Key"])["Body"]
        (folder / entry["Key"].removeprefix(prefix)).write_bytes(body.read())


def run_ranks(count, work, exit_codes=None):
    """Returns `work(rank)` of each process of a gloo group. Forking saves importing PyTorch."""
    with tempfile.TemporaryDirectory() as folder:
        results = [Path(folder, str(rank)) for rank in range(count)]
        ranks = [
            multiprocessing.get_context("fork").Process(
                target=_rank, args=(rank, count, work, results[rank])
            )
            for rank in range(count)
        ]
        for process in ranks:
            process.start()
        for process in ranks:
            process.join(PATIENCE_SECONDS)
            process.kill()
        codes = [process.exitcode for process in ranks]
        assert codes == (exit_codes or [0] * count), codes
        return [pickle.loads(result.read_bytes()) for result in results if result.exists()]


def _rank(rank, count, work, result):
    timeout = datetime.timedelta(seconds=PATIENCE_SECONDS)
    store = dist.FileStore(str(result.with_name("store")))
    dist.init_process_group("gloo", store=store, rank=rank, world_size=count, timeout=timeout)
    dist.barrier()
    result.write_bytes(pickle.dumps(work(rank)))
