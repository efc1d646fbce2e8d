"""Compares the CPU time of this package's calls with that of the last release's package.

Run it with `make bench-python`. Both use the same four nodes. The rows are those of the other
benchmarks, in milliseconds of all threads except the emulated adapter's.
"""

import os
import sys
import tempfile
import uuid
import warnings
from functools import partial

import boto3.s3.inject
import fsspec
import fsspec_load
import fsspec_small
import one_process
import torch
import torch.distributed.checkpoint as dcp
from beside_release import compare, serve_rounds

from harness import Cluster
from objstore_rdma import Client
from objstore_rdma._boto3 import hooks
from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem

MIB = 1 << 20
BUCKET = "release-cpu"
# Whether glibc reuses a freed block or maps a new one is chance, and can double a row's time.
STEADY_HEAP = {"MALLOC_TRIM_THRESHOLD_": str(4096 * MIB), "MALLOC_MMAP_THRESHOLD_": str(32 * MIB)}


class Side:
    def __init__(self, folder):
        endpoints = Cluster.from_environment().endpoints
        os.environ.update(OBJSTORE_RDMA="require", OBJSTORE_ENDPOINTS=",".join(endpoints))
        warnings.filterwarnings("ignore", "torch.distributed is|fsync not supported")
        fsspec.register_implementation("s3", ObjstoreFileSystem, clobber=True)
        hooks.install(boto3.s3.inject)
        self.fs, self.client = ObjstoreFileSystem(), Client(endpoints)
        self.tensors = {str(i): torch.rand(2 * MIB) for i in range(32)}
        self.calls = self.transfers(endpoints, f"{folder}/file")
        self.calls |= {name: partial(case, self.fs) for name, case in fsspec_small.CASES.items()}

    def transfers(self, endpoints, path):
        client, buffer, s3 = self.client, bytearray(os.urandom(256 * MIB)), boto3.client("s3")
        http = Client(endpoints, transport="http", require_rdma=False)
        unchecked, key = Client(endpoints, checksum=False), uuid.uuid4().hex
        with open(path, "wb") as file:
            file.write(buffer[: 128 * MIB])
        return {
            "PUT, 256 MiB": partial(client.put_from, BUCKET, key, buffer),
            "PUT without a checksum": partial(unchecked.put_from, BUCKET, key, buffer),
            "PUT by HTTP": partial(http.put_from, BUCKET, key, buffer),
            "GET": partial(client.get_into, BUCKET, key, buffer),
            "GET by HTTP": partial(http.get_into, BUCKET, key, buffer),
            "300 times `head`": lambda: [client.head(BUCKET, key) for _ in range(300)],
            "boto3's upload_file, 128 MiB": partial(s3.upload_file, path, BUCKET, key),
            "boto3's download_file": partial(s3.download_file, BUCKET, key, path),
        }

    def round(self):
        costs = {}
        for name, call in self.calls.items():
            costs[name] = fsspec_small.cpu_ms(self.fs, lambda _, call=call: call())
        state = model()
        for load in fsspec_load.torch_load, fsspec_load.dcp_load:
            costs[f"{load.__name__}, 461 MiB"] = fsspec_load.cpu_ms(ObjstoreFileSystem, load, state)
        for name, (total, serial) in one_process.one_round(self.client, self.tensors).items():
            costs |= {f"{name}, per GiB": 1000 * total, f"{name}, serial": 1000 * serial}
        return costs


def model():
    torch.manual_seed(1)
    return fsspec_load.make_state()


def prepare():
    warnings.simplefilter("ignore", UserWarning)
    with Client() as client:
        for bucket in BUCKET, fsspec_small.BUCKET, one_process.BUCKET, "fsspec-load":
            client.create_bucket(bucket)
        client.put_many(fsspec_small.BUCKET, fsspec_small.make_objects())
    state = model()
    with fsspec.open(fsspec_load.FILE, "wb") as file:
        torch.save(state, file)
    dcp.save(state, checkpoint_id=fsspec_load.FOLDER)


if __name__ == "__main__":
    if sys.argv[1:]:
        with tempfile.TemporaryDirectory() as name:
            serve_rounds(Side(name))
    else:
        prepare()
        compare(__file__, one_process.ROUNDS, **STEADY_HEAP)
