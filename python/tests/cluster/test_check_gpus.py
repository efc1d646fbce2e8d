"""The GPU rows of `python -m objstore_rdma check`, with the emulated driver."""

import os
import random

import pytest
from check_command import check_in_new_process

from emulated_gpu import preload_driver
from objstore_rdma._check.gpus import choose_mode
from objstore_rdma._config import SHORT_BYTES
from proxy import proxy

DATA = random.Random(5).randbytes(SHORT_BYTES)
FIRST_PORT = os.environ.get("RDMA_DOUBLE_DEVICES", "").partition(",")[0]
ROWS = [(direction, path) for path in ("direct", "staged") for direction in ("download", "upload")]


@pytest.fixture(scope="module")
def driver(tmp_path_factory):
    return preload_driver(tmp_path_factory.mktemp("driver"))


@pytest.fixture
def check(driver, tmp_path):
    def run(url, **variables):
        defaults = {
            "EMULATED_GPU": "healthy",
            "EMULATED_GPUS": "1",
            "LD_PRELOAD": driver,
            "RDMA_DOUBLE_DEVICES": FIRST_PORT,
            "SYSFS_PATH": str(tmp_path),
        }
        result = check_in_new_process(url, **defaults | variables)
        # Whether memory may be locked depends on the machine.
        result.failed = {f["check"] for f in result.findings if f["status"] == "failed"}
        result.failed.discard("memlock")
        return result

    return run


@pytest.fixture
def folder(cluster, bucket):
    cluster.s3.put_object(Bucket=bucket, Key="a-short", Body=DATA[:20_000])
    cluster.s3.put_object(Bucket=bucket, Key="long", Body=DATA)
    return f"s3://{bucket}"


def statuses(result):
    rows = [f for f in result.findings if f["check"] == "gpu_path"]
    return {(f["direction"], f["path"]): f["status"] for f in rows}


def test_each_gpu_is_tried_whichever_path_its_place_selects(folder, check, tmp_path):
    for node in "01":
        (gpu := tmp_path / f"bus/pci/devices/0000:a{node}:00.0").mkdir(parents=True)
        (gpu / "numa_node").write_text(node)
    result = check(folder, EMULATED_GPUS="2", RDMA_DOUBLE_DEVICES=f"{FIRST_PORT}/nodc/numa=0")
    assert not result.failed
    assert result.paths() == [("download", "rc"), ("upload", "rc")]
    assert result.paths("gpu") == ROWS
    assert result.says("ok", "gpu", "GPU 1", "another NUMA node")
    assert result.paths("gpu_path") == 2 * ROWS
    assert result.says("ok", "gpu_path", "GPU 1", "direct, 5 MiB verified at")


@pytest.mark.soak
@pytest.mark.parametrize("fault", ["misdirected", "refused"])
def test_a_broken_direct_path_fails_until_the_user_stages(folder, check, fault):
    result = check(folder, EMULATED_GPU=fault)
    assert (result.status, result.failed) == (1, {"gpu", "gpu_path"})
    assert statuses(result) == {ROWS[0]: "failed", ROWS[2]: "ok", ROWS[3]: "ok"}
    assert result.says("failed", "gpu_path", "iommu=pt")
    assert result.says("warning", "gpu_setting", "export OBJSTORE_GPU=staged")

    result = check(folder, EMULATED_GPU=fault, OBJSTORE_GPU="staged")
    assert (result.failed, statuses(result)[ROWS[0]]) == (set(), "warning")
    assert result.says("warning", "gpu_path", "do not set OBJSTORE_GPU=direct")
    assert result.says("ok", "gpu_setting", "keep OBJSTORE_GPU=staged")


@pytest.mark.soak
@pytest.mark.parametrize(
    ("fault", "row", "cause"),
    [
        ("long writes", ROWS[0], "wrong bytes"),
        ("long reads", ROWS[1], "BadDigest"),
        ("small BAR1", ROWS[0], "BAR1"),
    ],
)
def test_a_fault_that_only_a_large_part_meets_fails_its_row(folder, check, fault, row, cause):
    result = check(folder, EMULATED_GPU=fault)
    assert (result.status, result.failed) == (1, {"gpu_path"})
    assert [key for key, status in statuses(result).items() if status != "ok"] == [row]
    assert result.says("failed", "gpu_path", cause)
    assert result.says("warning", "gpu_setting", "export OBJSTORE_GPU=staged")


@pytest.mark.soak
def test_the_upload_is_long_even_beside_a_short_sample(cluster, bucket, check):
    cluster.s3.put_object(Bucket=bucket, Key="short", Body=DATA[: 1 << 20])
    result = check(bucket, EMULATED_GPU="long reads")
    assert result.says("ok", "gpu_path", "direct, 1 MiB verified;")
    assert result.says("failed", "gpu_path", "direct", "BadDigest")
    assert result.says("ok", "gpu_path", "staged, 5 MiB verified at")


def test_a_broken_staged_path_fails_its_row(cluster, bucket, folder, check):
    downloads = []

    def lose_the_data(call):
        """Answers for the staged path without moving a byte."""
        long = call.has_token and call.headers.get("range") == f"bytes=0-{len(DATA) - 1}"
        if long and downloads and downloads[-1] == "staged":
            return downloads[0]
        answer = call.forward()
        if long and not downloads:
            downloads.append(answer)
        if call.method == "PUT" and downloads:  # the direct path's last request
            downloads.append("staged")
        return answer

    with proxy(cluster.endpoints[0], lose_the_data) as url:
        result = check(folder, OBJSTORE_ENDPOINTS=url, OBJSTORE_GPU="staged")
    assert result.says("failed", "gpu_path", "staged: the read succeeded with wrong bytes")
    assert result.says("warning", "gpu_setting", "export OBJSTORE_GPU=auto")


@pytest.mark.soak
def test_a_short_object_is_verified_but_gives_no_rate(folder, check):
    result = check(f"{folder}/a-short")
    assert (result.failed, statuses(result)) == (set(), {ROWS[0]: "ok", ROWS[2]: "ok"})
    assert not result.says("ok", "gpu_path", "GB/s")
    assert result.says("warning", "gpu_setting", "too short", "an empty folder")


@pytest.mark.parametrize(
    ("gpus", "current", "expected"),
    [
        ([("direct", 20, 10)], "auto", "auto"),
        ([("direct", 20, 10), ("staged", 5, 10)], "direct", "auto"),
        ([("direct", 20, 10), ("staged", 20, 10)], "auto", "direct"),
        ([("direct", 20, 10), ("staged", 11, 10)], "auto", "auto"),
        ([("direct", 10, 11)], "staged", "staged"),
        ([("direct", 20, 10)], "staged", "auto"),
        ([("direct", 20, 19), ("direct", 5, 19)], "auto", "staged"),
        ([("direct", 20, 2), ("direct", 0, 2)], "auto", "staged"),
    ],
)
def test_the_advice_serves_the_slowest_gpu_and_ignores_noise(gpus, current, expected):
    """Each GPU is the path that auto takes, the direct rate and the staged rate."""
    rates = [
        {"direct": direct, "staged": staged, "auto": direct if auto == "direct" else staged}
        for auto, direct, staged in gpus
    ]
    assert choose_mode(rates, current) == expected
