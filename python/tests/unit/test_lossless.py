import errno
import random
import re
import struct
from pathlib import Path

import pytest

from objstore_rdma._verbs import lossless
from objstore_rdma._verbs.lossless import Marking

RECORDING = Path(__file__).parents[3] / "internal/fabric/testdata/dcb-recorded.hex"
NETLINK_HEADER = struct.pack("=IH10x", 0, lossless.RTM_GETDCB)
RECORDED = NETLINK_HEADER + bytes.fromhex(re.sub("#.*", "", RECORDING.read_text()))


def reply(priorities, *apps):
    def attribute(kind, value):
        return struct.pack("=HH", 4 + len(value), kind) + value

    pfc = attribute(2, bytes([8, sum(1 << priority for priority in priorities), 0, 0]))
    table = attribute(3, b"".join(attribute(1, struct.pack("=BBH", *app)) for app in apps))
    return NETLINK_HEADER + bytes(4) + attribute(0x8000 | 13, pfc + table)


@pytest.fixture
def replies(tmp_path, monkeypatch):
    """The kernel's replies by interface, on a host with a VLAN over a bond."""
    for link in ["vlan/lower_bond", "bond/lower_eth0", "bond/lower_eth1"]:
        (tmp_path / link).mkdir(parents=True)
    (tmp_path / "vlan/uevent").write_text("DEVTYPE=vlan\nINTERFACE=vlan\n")
    by_name = {}
    monkeypatch.setattr(lossless, "_NET", tmp_path)
    monkeypatch.setattr(lossless, "_query", by_name.__getitem__)
    return by_name


CLASSES = {
    "recorded": ("eth0", RECORDED, Marking(), (106, 3)),
    "given class": ("vlan", RECORDED, Marking(104), (104, 3)),
    "given zero": ("eth0", RECORDED, Marking(0), (0, 0)),
    "given level": ("eth0", RECORDED, Marking(None, 1), (106, 1)),
    "full map": ("eth0", reply([3, 6], *((5, d // 8, d) for d in range(64))), Marking(), (106, 3)),
    "UDP port": ("eth0", reply([3, 5], (5, 3, 26), (5, 5, 40), (3, 5, 4791)), Marking(), (162, 5)),
    "ambiguous": ("eth0", reply([5], (5, 5, 40), (5, 5, 41)), Marking(), (None, None)),
    "no PFC": ("eth0", reply([], (5, 3, 26)), Marking(), (None, None)),
    "tagged": ("vlan", reply([4]), Marking(), (0, 4)),
    "untagged": ("bond", reply([4]), Marking(), (None, None)),
}


@pytest.mark.parametrize(("netdev", "answer", "given", "want"), CLASSES.values(), ids=CLASSES)
def test_the_host_fills_what_is_not_given(replies, netdev, answer, given, want):
    replies.update(eth0=answer, eth1=answer)
    assert lossless.resolve(netdev, given) == want


def test_members_of_a_bond_must_agree(replies):
    replies.update(eth0=RECORDED, eth1=reply([4], (5, 4, 26)))
    assert lossless.resolve("bond", Marking()) == Marking()


def test_the_kernel_reports_no_dcb_for_loopback():
    assert struct.unpack_from("=i", lossless._query("lo"), 16) == (-errno.EOPNOTSUPP,)
    assert lossless.resolve("lo", Marking(8)) == Marking(8)


def test_fuzzed_replies_give_a_valid_marking_or_none(replies):
    rng = random.Random(1)
    for _ in range(1000):
        data = bytearray(reply([3], (5, 3, 26), (3, 3, 4791)))
        data[rng.randrange(len(data))] = rng.randrange(256)
        replies["eth0"] = data[: rng.randrange(4 * len(data))]
        found = lossless.resolve("eth0", Marking())
        assert found == Marking() or (found.traffic_class < 256 and found.service_level < 8)
