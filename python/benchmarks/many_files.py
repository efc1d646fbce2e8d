"""Compares loads of 40 files with those of release 0.3. Run `make bench-python`.

A proxy delays each request by 5 ms, and the data moves by emulated RDMA. Each package runs in its
own process, and they take turns. The first round opens the connections and is not counted.
"""

import json
import os
import socket
import socketserver
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import warnings
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import urlsplit

import safetensors.torch
import torch
import torch.distributed.checkpoint as dcp

import objstore_rdma
from harness import Cluster
from objstore_rdma.checkpoint import StorageReader
from proxy import RAIL

RELEASE = "d34572a"
BUCKET = "many-files"
FILES, TENSORS_PER_FILE = 40, 2
FILE_BYTES = (64 << 10, 1 << 20)
DELAY_SECONDS = 0.005
ROUNDS = 9
PACKAGE = Path(__file__).resolve().parents[1]

warnings.filterwarnings("ignore", "torch.distributed is")  # one process is intended


class DelayingProxy(socketserver.ThreadingTCPServer):
    """Relays bytes without parsing them. A request begins when a client speaks after the node."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, endpoint):
        super().__init__(("127.0.0.1", 0), None)
        self.node = urlsplit(endpoint)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.requests = []

    def finish_request(self, client, _):
        answered = threading.Event()
        answered.set()

        def delay():
            if answered.is_set():
                answered.clear()
                self.requests.append(client)
                time.sleep(DELAY_SECONDS)

        with socket.create_connection((self.node.hostname, self.node.port)) as node:
            threading.Thread(target=relay, args=(node, client, answered.set), daemon=True).start()
            relay(client, node, delay)


def relay(source, destination, before_sending):
    with suppress(OSError):
        destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            before_sending()
            destination.sendall(data)
        destination.shutdown(socket.SHUT_WR)


def weights(file_bytes):
    torch.manual_seed(0)
    size = file_bytes // TENSORS_PER_FILE // 4
    return {f"layer{i}": torch.rand(size) for i in range(FILES * TENSORS_PER_FILE)}


def save_checkpoint(state, folder):
    dcp.save(state, storage_writer=dcp.FileSystemWriter(folder, thread_count=FILES))


def save_model(state, folder):
    weight_map = {}
    for i in range(FILES):
        file, names = f"model-{i + 1:05}-of-{FILES:05}.safetensors", list(state)[i::FILES]
        safetensors.torch.save_file({name: state[name] for name in names}, folder / file)
        weight_map |= dict.fromkeys(names, file)
    (folder / "model.safetensors.index.json").write_text(json.dumps({"weight_map": weight_map}))


def serve_loads(endpoint, source):
    """Loads the folder on each line of the input, and prints the seconds."""
    assert Path(objstore_rdma.__file__).is_relative_to(source)
    with objstore_rdma.Client(endpoint, require_rdma=True, devices=RAIL) as client:
        for folder in map(str.strip, sys.stdin):
            expected = weights(int(folder.partition("/")[0]))
            state = {name: torch.zeros_like(tensor) for name, tensor in expected.items()}
            start = time.perf_counter()
            dcp.load(state, storage_reader=StorageReader(f"s3://{BUCKET}/{folder}", client))
            seconds = time.perf_counter() - start
            assert all(torch.equal(state[name], expected[name]) for name in expected)
            print(seconds, flush=True)


def start_loader(endpoint, source):
    return subprocess.Popen(
        [sys.executable, __file__, endpoint, source],
        env=os.environ | {"PYTHONPATH": f"{source}:{PACKAGE}/tests"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def compare(proxy, loaders, folder):
    """Returns the table's cells for one folder."""
    seconds, requests = ([], []), [0, 0]
    for turn in range(ROUNDS + 1):
        for i in (turn % 2, 1 - turn % 2):
            proxy.requests.clear()
            print(folder, file=loaders[i].stdin, flush=True)
            seconds[i].append(float(loaders[i].stdout.readline()))
            requests[i] = len(proxy.requests)
    old, new = (1000 * statistics.median(times[1:]) for times in seconds)
    return f"{old:.0f} ({requests[0]}) | {new:.0f} ({requests[1]}) | {old / new:.1f}"


def main():
    cluster = Cluster.from_environment()
    cluster.s3.create_bucket(Bucket=BUCKET)
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        tar = subprocess.check_output(["git", "archive", RELEASE, "src"], cwd=PACKAGE)
        subprocess.run(["tar", "-x", "-C", work], input=tar, check=True)
        proxy = stack.enter_context(DelayingProxy(cluster.endpoints[0]))
        threading.Thread(target=proxy.serve_forever).start()
        stack.callback(proxy.shutdown)
        loaders = [stack.enter_context(start_loader(proxy.url, p / "src")) for p in (work, PACKAGE)]
        print(f"{FILES} files, median ms (requests) of {ROUNDS} rounds. Target: at least 5.\n")
        print("| Format | KiB per file | Release 0.3 | Now | Speed-up |\n|---|---|---|---|---|")
        for size in FILE_BYTES:
            for name, save in {"PyTorch": save_checkpoint, "safetensors": save_model}.items():
                folder = f"{size}/{name}"
                (work / folder).mkdir(parents=True)
                save(weights(size), work / folder)
                files = list((work / folder).iterdir())
                assert len(files) == FILES + 1
                for file in files:
                    key = f"{folder}/{file.name}"
                    cluster.s3.put_object(Bucket=BUCKET, Key=key, Body=file.read_bytes())
                print(f"| {name} | {size >> 10} | {compare(proxy, loaders, folder)} |")


if __name__ == "__main__":
    if sys.argv[1:]:
        serve_loads(*sys.argv[1:])
    else:
        main()
