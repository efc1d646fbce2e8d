"""Controls the nodes that e2e/s3rdma/python_test.go starts, and their emulated adapters.

internal/verbs/double/README.md describes the fault lines and the access records.
"""

import contextlib
import json
import os
import re
import subprocess
import threading
import time
import urllib.error
import urllib.request
import uuid
from pathlib import Path
from unittest import mock

import botocore.session

PATIENCE_SECONDS = 120


def wait_until(condition, what="a condition"):
    """Polls until `condition()` is true, and returns its value."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.02)
    return value


def prove_ports(client):
    """Returns the client once all its ports have answered, so that no probe meets a later fault."""
    # training/launcher.py must not import the package, and benchmarks also run it at release 0.5.
    from objstore_rdma.client import Job

    with client._open() as transport:
        wait_until(lambda: transport.usable_rails(Job()) == transport.rails, "the probes")
        ports = transport._router._ports._ports
        wait_until(lambda: not any(ports[rail].probes for rail in transport.rails), "their hedges")
    return client


def wait_for_probes():
    wait_until(lambda: all(t.name != "objstore-ports" for t in threading.enumerate()), "probes")


def open_files():
    """Returns what each descriptor refers to. Other threads may close theirs meanwhile."""
    targets = []
    for descriptor in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            targets.append(str(descriptor.readlink()))
    return targets


def _fetch(url, data=None):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(url, data, timeout=PATIENCE_SECONDS) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        raise AssertionError(f"{url}: {error.read().decode()}") from None


class Cluster:
    """Nodes are numbered from 0. `s3` is a stock botocore client of node 0."""

    def __init__(self, control, command, nodes):
        self.endpoints = [node["endpoint"] for node in nodes]
        self.folders = [node["dir"] for node in nodes]
        self.s3 = botocore.session.Session().create_client("s3", endpoint_url=self.endpoints[0])
        self._control = control
        self._command = command
        self._nodes = nodes
        self._fabric = Path(os.environ["RDMA_DOUBLE_DIR"])
        self._client_faults = os.environ["RDMA_DOUBLE_FAULTS"]
        self._killed = set()
        self._paused = set()
        self._disturbed = False
        self._accesses_offset = 0

    @classmethod
    def from_environment(cls):
        return cls(**json.loads(os.environ["E2E_CLUSTER"]))

    def kill(self, node):
        self._act("kill", node)
        self._killed.add(node)
        self._paused.discard(node)

    def start(self, node):
        """Starts a killed node. Waits until it is ready, unless other nodes are still away."""
        self._act("start", node)
        self._killed.remove(node)
        if not self._killed and not self._paused:
            self._wait_healthy()

    def pause(self, node):
        """Stops the node's process, which leaves its connections open and unanswered."""
        self._act("pause", node)
        self._paused.add(node)

    def freeze_at_next_write(self, node):
        """Makes the node pause itself just before its next RDMA write."""
        self.faults("freeze write 0 1", node=node)
        self._paused.add(node)

    def pid(self, node):
        return int(_fetch(f"{self._control}/pid/{node}", data=b""))

    def is_frozen(self, node):
        return "(stopped)" in Path(f"/proc/{self.pid(node)}/status").read_text()

    def resume(self, node):
        self._act("resume", node)
        self._paused.discard(node)

    def faults(self, *lines, node=None):
        """Replaces the adapter faults of one node or of all nodes."""
        for target in self._nodes if node is None else [self._nodes[node]]:
            self._write_faults(target["faults"], lines)

    def client_faults(self, *lines):
        """Replaces the adapter faults of this process and its children."""
        self._write_faults(self._client_faults, lines)

    def metric(self, series, node=None):
        """Sums `name` or `name{some="labels"}` at one node or at all running nodes."""
        name, _, labels = series.rstrip("}").partition("{")
        wanted = set(labels.split(",")) - {""}
        total = 0.0
        for i in self._running() if node is None else [node]:
            for line in _fetch(self._nodes[i]["admin"] + "/metrics").splitlines():
                sample, _, value = line.rpartition(" ")
                found, _, labels = sample.rstrip("}").partition("{")
                if found == name and wanted <= set(labels.split(",")):
                    total += float(value)
        return total

    def accesses(self, *, probes=False):
        """This test's RDMA requests, as dicts with the fields of Go's double.Access."""
        with open(self._fabric / "accesses", "a+b") as report:
            report.seek(self._accesses_offset)
            complete = report.read().split(b"\n")[:-1]
        # A killed process can leave a fragment in front of the next record.
        records = [json.loads(line[line.rindex(b'{"Transport"') :]) for line in complete]
        return [access for access in records if probes or access["RKey"]]

    def forget_accesses(self):
        with open(self._fabric / "accesses", "ab") as report:
            self._accesses_offset = report.tell()

    def admin(self, *args):
        """Runs `objstore admin ARGS` and returns its output."""
        folder = self._nodes[self._running()[0]]["dir"]
        command = [*self._command, "admin", *args, "--dir", folder]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    def as_new_user(self, *flags):
        """Returns a context in which the environment has the key of `admin user add FLAGS`."""
        output = self.admin("user", "add", f"user-{uuid.uuid4().hex[:12]}", *flags)
        keys = dict(re.findall(r"(AWS_ACCESS_KEY_ID|AWS_SECRET_ACCESS_KEY)='?([^\s']+)", output))
        assert len(keys) == 2
        return mock.patch.dict(os.environ, keys)

    def restore(self):
        if not self._disturbed:
            return
        self.faults()
        self.client_faults()
        for node in sorted(self._paused):
            self.resume(node)
        for node in sorted(self._killed):
            self.start(node)
        self._wait_healthy()
        wait_until(lambda: self.metric("objstore_s3_rdma_port_up") == len(self._nodes), "ports")
        self._disturbed = False

    def _running(self):
        return sorted(set(range(len(self._nodes))) - self._killed - self._paused)

    def _wait_healthy(self):
        self._act("ready", 0)
        pairs = len(self._nodes) ** 2
        wait_until(lambda: self.metric("objstore_cluster_nodes_alive") == pairs, "live nodes")

    def _act(self, action, node):
        self._disturbed = True
        _fetch(f"{self._control}/{action}/{node}", data=b"")

    def _write_faults(self, name, lines):
        self._disturbed = True
        staged = self._fabric / f"{name}.next"
        staged.write_text("\n".join(lines) + "\n")
        staged.replace(self._fabric / name)
