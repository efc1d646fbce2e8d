"""What a new process on a GPU host does. Usage: host.py SCENARIO BUCKET [ARGUMENT]...

Its only port that reaches the node is `storage`.
"""

import json
import os
import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import Client
from objstore_rdma._net.attempt import Attempt, DeclinedError
from objstore_rdma._net.ports import Failure
from objstore_rdma._net.prober import Prober
from objstore_rdma._verbs import Rail

DATA = random.Random(6).randbytes(200_000)


def read(client, bucket, buffer=None):
    buffer = buffer or bytearray(len(DATA))
    client.get_into(bucket, "key", buffer)
    assert buffer == DATA


def first_use(bucket, colliding_target=None):
    """No failed probe ever ends for the client. Neither a call nor the exit may wait for one."""
    reasons, registered, has_read = {}, set(), threading.Event()
    probe, register, dc_token = Prober.probe, Rail.register, Rail.dc_token
    probe_dc = Attempt.probe_dc

    def fail_after_first_read(attempt, rail):
        """Silence takes longer than an answer, even on a busy machine."""
        try:
            return probe_dc(attempt, rail)
        except DeclinedError:
            has_read.wait(PATIENCE_SECONDS)
            raise

    def hold_failure(prober, route, limit, _):
        result = probe(prober, route, limit, lambda: route.rail.name in ("storage:1", "gpu0:1"))
        if isinstance(result, Failure) and route.rail.name != "storage:1":
            reasons[route.rail.name] = result.error.reason
            threading.Event().wait()
        return result

    def record(rail, memory, **options):
        if memory.size > 16:
            registered.add(rail.name)
        return register(rail, memory, **options)

    def collide(rail, *arguments):
        """The emulated device never gives two hosts the same target number."""
        fields = dc_token(rail, *arguments).split(":")
        if colliding_target and rail.name == "gpu0:1":
            fields[4] = colliding_target
        return ":".join(fields)

    Prober.probe, Rail.register, Rail.dc_token = hold_failure, record, collide
    Attempt.probe_dc = fail_after_first_read
    with Client() as client:
        read(client, bucket)
        has_read.set()
        with client.register(buffer := bytearray(len(DATA))):
            read(client, bucket, buffer)
            client.put_from(bucket, "copy", buffer)
        wait_until(lambda: len(reasons) == 8, "the probes of the compute ports")
    return {"reasons": reasons, "registered": sorted(registered), **vars(client.stats())}


def other_host(_):
    """Prints the number of a DC target, which lasts until the input ends."""
    with Client() as client, client._open() as transport:
        print(transport.rails[0].dc_token(None).split(":")[4], flush=True)
        sys.stdin.read()


def changes(bucket):
    """Each port changes while its clients have idle connections. They all time out together."""
    faults = {"lid": "lid any 99", "gid": "gidshift any 2", "mtu": "mtu any 1024"}
    clients = {f"{d} {t}": Client(devices=d, transport=t) for d in faults for t in ("dc", "rc")}
    del clients["mtu dc"]  # DC needs the node's MTU
    path = Path(os.environ["RDMA_DOUBLE_DIR"], os.environ["RDMA_DOUBLE_FAULTS"])

    def set_faults(*lines):
        path.with_suffix(".next").write_text("\n".join(lines) + "\n")
        path.with_suffix(".next").replace(path)

    set_faults("mtu any 1024 -1 raised")
    raised = Client(devices="raised", transport="dc")
    raised.get_into(bucket, "key", bytearray(1), 0)
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda client: read(client, bucket), [*clients.values()] * 2))
        clients["mtu dc"] = raised
        set_faults(*(f"{fault} -1 {device}" for device, fault in faults.items()))
        for client in clients.values():  # a query makes the device read its faults
            client._local.transports()[0].rails[0]._port.gids()
        list(pool.map(lambda c: read(c, bucket), clients.values(), timeout=PATIENCE_SECONDS))
    return {name: vars(client.stats()) for name, client in clients.items()}


if __name__ == "__main__":
    print(json.dumps(globals()[sys.argv[1]](*sys.argv[2:])))
