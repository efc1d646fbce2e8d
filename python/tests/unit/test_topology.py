"""Distances on PCIe, in a tree that is laid out like sysfs."""

import pytest

from objstore_rdma._rdma.topology import OTHER_NUMA_NODE, distance

GPU = "0000:1b:00.0"
OUTER = "pci0000:15/0000:15:01.0/0000:16:00.0"
INNER = f"{OUTER}/0000:17:00.0/0000:18:00.0"


@pytest.fixture
def plug(tmp_path, monkeypatch):
    monkeypatch.setenv("SYSFS_PATH", str(tmp_path))

    def plug(place, numa_node):
        device = tmp_path / "devices" / place
        adapter, bus = device / "infiniband/mlx5", tmp_path / "bus/pci/devices"
        for folder in (adapter, bus):
            folder.mkdir(parents=True, exist_ok=True)
        (device / "numa_node").write_text(f"{numa_node}\n")
        (adapter / "device").symlink_to("../..")
        (bus / device.name).symlink_to(device)
        return adapter

    return plug


def test_a_shared_switch_is_nearer_than_a_shared_socket(plug):
    plug(f"{INNER}/0000:19:00.0/{GPU}", 0)
    adapters = [
        plug(f"{INNER}/0000:19:01.0/0000:1c:00.0", 0),
        plug(f"{INNER}/0000:19:02.0/0000:1d:00.1", 0),
        plug(f"{OUTER}/0000:17:01.0/0000:1e:00.0", 0),
        plug("pci0000:15/0000:15:02.0/0000:20:00.0", 0),
        plug("pci0000:37/0000:37:01.0/0000:38:00.0", 0),
        plug("pci0000:97/0000:97:01.0/0000:98:00.0", 1),
    ]
    inner, twin, outer, root, socket, remote = (distance(GPU, adapter) for adapter in adapters)
    assert inner == twin < outer < root == socket < remote == OTHER_NUMA_NODE


@pytest.mark.parametrize("bus_id", [GPU, "0000:ff:00.0", ""])
def test_an_unknown_topology_prefers_no_adapter(plug, tmp_path, bus_id):
    plug(f"pci0000:00/{GPU}", -1)
    adapters = [plug("pci0000:00/0000:00:05.0", -1), plug("virtual/rxe0", 0), tmp_path / "absent"]
    assert len({distance(bus_id, adapter) for adapter in adapters}) == 1
    assert distance(bus_id, adapters[0]) < OTHER_NUMA_NODE


def test_an_adapter_of_unknown_place_is_not_on_another_node(plug, tmp_path):
    plug(f"pci0000:00/{GPU}", 1)
    for adapter in plug("pci0000:37/0000:38:00.0", -1), tmp_path / "absent":
        assert distance(GPU, adapter) < OTHER_NUMA_NODE
