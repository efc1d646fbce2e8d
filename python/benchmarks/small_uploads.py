"""Compares the nodes' CPU time per upload with that of release 0.3's package, on one cluster.

Run it with `make bench-python`. SMALL_UPLOADS_SCALE multiplies the number of uploads.

One thread uploads new keys with put_from. The time is that of all threads of all nodes except the
emulated adapters', until a second after the last upload, less what idle nodes use in that period.
"""

import os
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from contextlib import suppress
from pathlib import Path

from harness import Cluster
from objstore_rdma import Client

RELEASE = "d34572a"
BUCKET = "small-uploads"
UPLOADS = {4 << 10: 1000, 1 << 20: 100}  # per round, by size
ROUNDS = 5
IDLE_SECONDS, SETTLE_SECONDS = 2, 1
PACKAGE = Path(__file__).resolve().parents[1]


def server_seconds(pids):
    total = 0
    for pid in pids:
        for task in Path(f"/proc/{pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
                if (task / "comm").read_text() != "mlx5-engine\n":
                    total += int((task / "schedstat").read_text().split()[0])
    return total / 1e9


def cpu_ms_per_upload(size):
    """Measures one round, with the package that this process has imported."""
    cluster = Cluster.from_environment()
    pids = [cluster.pid(node) for node in range(len(cluster.endpoints))]
    count = max(1, int(UPLOADS[size] * float(os.environ.get("SMALL_UPLOADS_SCALE", "1"))))
    body = os.urandom(size)

    def measure(uploads, pause):
        keys = [uuid.uuid4().hex for _ in range(uploads)]
        cpu, began = server_seconds(pids), time.monotonic()
        for key in keys:
            client.put_from(BUCKET, key, body)
        time.sleep(pause)
        used = server_seconds(pids) - cpu, time.monotonic() - began
        assert all(client.get_bytes(BUCKET, key) == body for key in keys[::10])
        return used

    with Client(cluster.endpoints, require_rdma=True) as client:
        client.create_bucket(BUCKET)
        measure(2 * len(pids), SETTLE_SECONDS)  # opens the connections
        idle_cpu, idle_seconds = measure(0, IDLE_SECONDS)
        cpu, seconds = measure(count, SETTLE_SECONDS)
    return 1000 * (cpu - idle_cpu * seconds / idle_seconds) / count


def compare(size, packages):
    samples = {package: [] for package in packages}
    for i in range(ROUNDS):
        for package in reversed(packages) if i % 2 else packages:
            variables = {**os.environ, "PYTHONPATH": f"{package}:{PACKAGE / 'tests'}"}
            output = subprocess.check_output([sys.executable, __file__, str(size)], env=variables)
            samples[package].append(float(output))
    before, now = map(statistics.median, samples.values())
    cells = [f"{statistics.median(s):.2f} ({min(s):.2f} to {max(s):.2f})" for s in samples.values()]
    print(f"| {size >> 10} KiB | {' | '.join(cells)} | {now / before:.2f} |")


def main():
    with tempfile.TemporaryDirectory() as folder:
        released = Path(folder, "release.zip")
        archive = ["git", "--git-dir=.git", "archive", "-o", released, f"{RELEASE}:python/src"]
        subprocess.run(archive, cwd=PACKAGE.parent, check=True)
        print("Server CPU ms per upload: median (range). Target at 4 KiB: a ratio of at most 0.3.")
        print("\n| Size | Release 0.3 | Now | Ratio |\n|---|---|---|---|")
        for size in UPLOADS:
            compare(size, [released, PACKAGE / "src"])


if __name__ == "__main__":
    if sys.argv[1:]:
        print(cpu_ms_per_upload(int(sys.argv[1])))
    else:
        main()
