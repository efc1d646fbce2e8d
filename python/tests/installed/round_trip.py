"""Stores and reads a tensor with the installed package and a default Client.

Usage: round_trip.py dc|rc|http ADMIN_URL. The client's and the node's counters must both show
that this transport carried the bytes.
"""

import re
import sys
import urllib.request
import warnings
from pathlib import Path

import torch

import objstore_rdma


def node_rdma_bytes(admin_url):
    with urllib.request.urlopen(f"{admin_url}/metrics") as response:
        values = re.findall(rb"(?m)^objstore_s3_rdma_bytes_total\S* (\S+)", response.read())
    return sum(map(float, values))


def main(transport, admin_url):
    assert Path(objstore_rdma.__file__).is_relative_to(sys.prefix), objstore_rdma.__file__
    stored = torch.randn(1024, 513).to(torch.bfloat16)
    loaded = torch.zeros_like(stored)
    before = node_rdma_bytes(admin_url)
    with warnings.catch_warnings(record=True) as caught, objstore_rdma.Client() as client:
        warnings.simplefilter("always")
        client.create_bucket("installed")
        client.put_from("installed", "tensor", stored)
        client.get_into("installed", "tensor", loaded)
        stats = client.stats()
    assert torch.equal(loaded, stored)

    moved, fell_back = 2 * stored.nbytes, transport == "http"
    carried = {"dc": stats.dc_bytes, "rc": stats.rc_bytes, "http": stats.http_bytes}
    assert carried == {"dc": 0, "rc": 0, "http": 0, transport: moved}, stats
    assert node_rdma_bytes(admin_url) - before == (0 if fell_back else moved)
    warned = [str(w.message) for w in caught if w.category is objstore_rdma.FallbackWarning]
    assert len(warned) == len(stats.fallbacks) == int(fell_back), (warned, stats)
    print(objstore_rdma.__file__, stats, *warned)


if __name__ == "__main__":
    main(*sys.argv[1:])
