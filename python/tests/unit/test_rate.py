"""The rate that a client states for its port."""

import random

import pytest

from objstore_rdma._verbs.rate import port_mbps

PORT = "infiniband/{}/ports/1/"
BOND = {
    PORT + "rate": "200 Gb/sec (4X HDR)",
    PORT + "gid_attrs/ndevs/0": "bond0",
    "infiniband/{}/device": "0000:3b:00.0",
    "net/eth0/device": "0000:3b:00.0",
    "net/eth1/device": "0000:3b:00.1",
    "net/bond0/bonding/mode": "802.3ad 4",
    "net/bond0/bonding/slaves": "eth0 eth1",
    "net/bond0/speed": "400000",
}


def make_device(root, name, files):
    for pattern, text in files.items():
        path = root / pattern.format(name)
        path.parent.mkdir(parents=True, exist_ok=True)
        if path.name == "device":
            path.symlink_to(root / text)
        else:
            path.write_text(text + "\n")
    return root / "infiniband" / name


@pytest.mark.parametrize(
    ("name", "changes", "mbps"),
    [
        ("mlx5_0", {}, 400_000),
        ("mlx5_0", {"net/bond0/bonding/mode": "balance-xor 2"}, 400_000),
        ("mlx5_0", {"net/bond0/bonding/mode": "balance-rr 0"}, 200_000),
        ("mlx5_0", {"net/bond0/speed": "-1"}, 200_000),
        ("mlx5_0", {"net/bond0/speed": "4294967295"}, 200_000),
        ("mlx5_0", {"infiniband/mlx5_1/ports/1/gid_attrs/ndevs/0": "bond0"}, 200_000),
        ("mlx5_0", {"net/eth1/device": "0000:af:00.1"}, 200_000),
        ("mlx5_bond_0", {"net/eth1/device": "0000:af:00.1"}, 400_000),
        ("mlx5_0", {PORT + "gid_attrs/ndevs/0": "", PORT + "rate": "2.5 Gb/sec (1X SDR)"}, 2500),
        ("mlx5_0", {PORT + "gid_attrs/ndevs/0": "eth0", PORT + "rate": ""}, 0),
    ],
)
def test_only_a_hardware_bond_has_the_rate_of_all_its_members(tmp_path, name, changes, mbps):
    assert port_mbps(make_device(tmp_path, name, BOND | changes), 1) == mbps


def test_a_fuzzed_rate_is_read_exactly_or_unknown(tmp_path):
    rng = random.Random(1)
    for _ in range(200):
        text = "".join(rng.choices([*"019.-e x", "inf", "nan"], k=rng.randrange(4)))
        mbps = port_mbps(make_device(tmp_path, "mlx5_0", {PORT + "rate": text}), 1)
        assert mbps == 0 or 0 < mbps == int(1000 * float(text.split()[0]))
