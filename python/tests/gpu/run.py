"""Runs the tests of this folder on this host's GPU, against one node that it starts on loopback.

A fault in CUDA spoils every later call of its process, and some tests need a process that has made
no transfer. So each test gets a process of its own, and a time limit.

The exit status is 0 if no test failed, 1 if one did, and 2 if the tests cannot run here.
"""

import argparse
import contextlib
import json
import os
import re
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import NamedTuple

PACKAGE = Path(__file__).resolve().parents[2]
ALLOCATORS = ("backend:native", "expandable_segments:True", "backend:cudaMallocAsync")
RATES = "tests/gpu/test_gpu_rates.py"
PYTEST = (sys.executable, "-u", "-m", "pytest", "-q", "-s", "-o", "faulthandler_timeout=80")
CORES = len(os.sched_getaffinity(0))
PROCESSES = min(12, max(1, CORES * 3 // 4))
RUN_SECONDS = 340 * max(1, 16 // CORES)
START_SECONDS, TEST_SECONDS, STOP_SECONDS = 60, 90, 10
RATES_SHARE = 0.35  # of the time limit
NODE_LOG_LINES = 15
DATA_BYTES = 32 << 30  # what the node may hold at once
NODE_ADDRESS, CLIENT_ADDRESS = "10.77.0.1", "10.77.0.10"  # of emulated ports, not of interfaces

FIND_GPU = """
import botocore, numpy, pytest, sys, torch, torch.distributed.checkpoint
if sys.argv[1] == "real" and not torch.cuda.is_available():
    sys.exit(f"PyTorch {torch.__version__} finds no GPU; --emulated-driver runs without one")
name = torch.cuda.get_device_name() if sys.argv[1] == "real" else "the emulated CUDA driver"
print(f"{name}, PyTorch {torch.__version__}, Python {sys.version.split()[0]}")
"""
# The adapter must reach the kind of memory through which a GPU's data is staged.
TRY_ADAPTER = """
import sys, torch, objstore_rdma
pinned = torch.ones(1 << 20, pin_memory=sys.argv[1] == "real")
client = objstore_rdma.Client(require_rdma=True, timeout=10)
client.create_bucket("probe")
client.put_from("probe", "key", pinned)
client.get_into("probe", "key", pinned.zero_())
assert pinned.all(), "the download has brought wrong bytes"
"""


class CannotRunError(Exception):
    pass


class Result(NamedTuple):
    name: str
    status: str  # ok, SKIPPED or FAILED
    seconds: float
    output: str


_running = set()


@contextlib.contextmanager
def started(command, environment, output, stop=signal.SIGKILL):
    """Runs a command in a process group that ends with the block."""
    process = subprocess.Popen(
        command,
        env=environment,
        cwd=PACKAGE,
        stdin=subprocess.DEVNULL,
        stdout=output,
        stderr=output,
        start_new_session=True,
    )
    _running.add(process)
    try:
        yield process
    finally:
        for number in (stop, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(process.pid, number)
                process.wait(STOP_SECONDS)
        _running.discard(process)


def execute(command, environment, seconds):
    """Returns whether the command has succeeded in time, and its output."""
    if seconds <= 0:
        return False, "not run, because the time limit was reached"
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        with started(command, environment, output) as process:
            try:
                status = process.wait(seconds)
                ending = f"\nkilled by signal {-status}" if status < 0 else ""
            except subprocess.TimeoutExpired:
                status, ending = 1, f"\ntimed out after {seconds:.0f} s"
        output.seek(0)
        return status == 0, (output.read() + ending).strip()


def join(*paths):
    return ":".join(str(path) for path in paths if path)


def clean_environment(tools):
    """Returns this environment without the settings that could lead a test to another store."""
    foreign = re.compile(r"(AWS|OBJ|OBJSTORE|FSSPEC|PYTEST|PYTORCH(_CUDA)?_ALLOC)_|CI$")
    site = tools / "site" if (tools / "site").exists() else None
    return {name: value for name, value in os.environ.items() if not foreign.match(name)} | {
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
        "E2E_SOAK": "1",
        "FSSPEC_CONFIG_DIR": os.devnull,
        "OMP_NUM_THREADS": "2",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTHONPATH": join(PACKAGE / "src", PACKAGE / "tests", site, os.getenv("PYTHONPATH")),
        "no_proxy": "*",
    }


def emulated_adapter(tools, folder, address):
    """Returns the variables that internal/verbs/double/src/with-device sets."""
    if not (tools / "mlx5-device.so").exists():
        raise CannotRunError("it was not built; that needs a C compiler and libibverbs-dev")
    variables = {
        "LD_PRELOAD": str(tools / "mlx5-device.so"),
        "RDMA_DOUBLE_DEVICES": f"mlx5_0@{address}",
        "RDMA_DOUBLE_DIR": str(folder),
        "SYSFS_PATH": str(folder / f"sys-{address}"),
    }
    if (tools / "lib").exists():
        libraries = join(tools / "lib", os.getenv("LD_LIBRARY_PATH"))
        variables |= {"LD_LIBRARY_PATH": libraries, "RDMAV_DRIVERS": "mlx5"}
    return variables


def free_ports():
    """Returns the first of the node's four ports. They lie below the ephemeral ones."""
    for first in range(20000 + os.getpid() % 1000 * 10, 32000, 10):
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            for port in range(first, first + 4):
                stack.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return first
    raise CannotRunError("no port of 127.0.0.1 can be used")


@contextlib.contextmanager
def node(tools, folder, environment):
    """Starts a node, and yields the variables that lead to it."""
    buffers = ("PUT_BUFFER", "GET_BUFFER", "S3_RDMA_BUFFER", "RDMA_POOL", "MEMORY_LIMIT")
    settings = {f"OBJ_{name}_BYTES": "auto" for name in buffers} | {
        "OBJ_GARBAGE_GRACE": "1s",
        "OBJ_S3_ETAG": "fast",
        # Requests come from 127.0.0.1, which is the address of no RDMA port.
        "OBJ_S3_RDMA_LOCAL": "allow",
        "OBJ_S3_RDMA_PEER": "network",
        "OBJ_S3_RDMA_NETWORKS": "0.0.0.0/1,128.0.0.0/1,::/1,8000::/1",
        "OBJ_S3_RDMA_INFINIBAND": "trusted",
    }
    command = [tools / "objstore", "dev", "--nodes=1", f"--dir={folder / 'data'}"]
    command += ["--host=127.0.0.1", f"--base-port={free_ports()}"]
    ready, log, end = folder / "data/dev.json", folder / "log", time.monotonic() + START_SECONDS
    with log.open("w") as out, started(command, environment | settings, out, signal.SIGTERM) as dev:
        while not ready.exists():
            if dev.poll() is not None or time.monotonic() > end:
                raise CannotRunError(f"the node did not start:\n{log.read_text()[-2000:]}")
            time.sleep(0.1)
        state = json.loads(ready.read_text())
        yield {
            "AWS_ENDPOINT_URL": state["nodes"][0]["s3"],
            "AWS_ACCESS_KEY_ID": state["access_key"],
            "AWS_SECRET_ACCESS_KEY": state["secret_key"],
            "AWS_DEFAULT_REGION": state["region"],
            "E2E_NODE_LOG": str(folder / "data/n1/log"),
        }


def data_folder():
    """Prefers memory, so that no drive limits the rates."""
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE")
    if "TMPDIR" not in os.environ and os.access("/dev/shm", os.W_OK):
        has_room = min(shutil.disk_usage("/dev/shm").free, memory // 2) >= DATA_BYTES
        if has_room:
            return "/dev/shm"
    return None


@contextlib.contextmanager
def store(options, base, adapter):
    """Yields the tests' environment once a transfer has worked with this kind of adapter."""
    sysfs = Path(base.get("SYSFS_PATH", "/sys"))
    if adapter == "real" and not any(sysfs.glob("class/infiniband/*")):
        raise CannotRunError("this host has no RDMA adapter")
    with tempfile.TemporaryDirectory(prefix="objstore-gpu-", dir=data_folder()) as name:
        folder, server, client = Path(name), dict(base), base | {"E2E_ADAPTER": adapter}
        if adapter == "emulated":
            server |= emulated_adapter(options.tools, folder, NODE_ADDRESS)
            client |= emulated_adapter(options.tools, folder, CLIENT_ADDRESS)
        elif adapter == "none":
            server["OBJ_S3_RDMA"] = "off"
        if options.driver == "emulated":
            client["LD_PRELOAD"] = join(
                options.tools / "emulated-cuda.so", client.get("LD_PRELOAD")
            )
        with node(options.tools, folder, server) as variables:
            client |= variables
            if adapter != "none":
                command = [sys.executable, "-c", TRY_ADAPTER, options.driver]
                worked, output = execute(command, client, START_SECONDS)
                if not worked:
                    raise CannotRunError(f"a transfer failed: {output.splitlines()[-1]}")
            yield client


def first_working_store(stack, options, base):
    for adapter in [] if options.adapter else ["real", "emulated"]:
        try:
            return stack.enter_context(store(options, base, adapter))
        except CannotRunError as error:
            print(f"Not using the {adapter} adapter: {error}")
    return stack.enter_context(store(options, base, options.adapter or "none"))


def collect(options, environment):
    """Returns each test with the setting of its allocator, and the tests that print rates."""
    command = [*PYTEST, "--collect-only", "tests/gpu", "-k", options.k]
    worked, output = execute(command, environment, TEST_SECONDS)
    if not worked:
        raise CannotRunError(f"no test was found:\n{output}")
    names = re.findall(r"^tests/gpu/\S+::.+$", output, re.M)
    rates, tests = [name for name in names if name.startswith(RATES)], []
    for name in names:
        if "allocators" in name and options.driver == "real":
            tests += [(name, setting) for setting in ALLOCATORS]
        elif name not in rates:
            tests.append((name, ""))
    return tests, rates


def run_test(label, names, environment, seconds):
    began = time.monotonic()
    worked, output = execute([*PYTEST, *names], environment, seconds)
    status = "FAILED" if not worked else "SKIPPED" if "\nSKIPPED [" in output else "ok"
    return Result(label, status, time.monotonic() - began, output)


def show(result):
    print(f"{result.status:8}{result.seconds:3.0f} s  {result.name}")
    for text in dict.fromkeys(
        re.findall(r"^(?:note:|SKIPPED \[\d+\] \S+) (.*)", result.output, re.M)
    ):
        print(f"    {text}")
    return result


def run_all(options, environment, end):
    tests, rates = collect(options, environment)
    tests_end = end - (RATES_SHARE * options.seconds if rates else 0)

    def run(name, allocator):
        variables = {"PYTORCH_CUDA_ALLOC_CONF": allocator} if allocator else {}
        label = f"{name.partition('::test_')[2]} {allocator}".strip()
        seconds = min(TEST_SECONDS, tests_end - time.monotonic())
        return run_test(label, [name], environment | variables, seconds)

    with ThreadPoolExecutor(PROCESSES) as pool:
        futures = [pool.submit(run, *test) for test in tests]
        try:
            results = [show(future.result()) for future in as_completed(futures)]
        except BaseException:
            pool.shutdown(wait=False, cancel_futures=True)
            for process in _running.copy():
                process.terminate()
            raise
    rated = [run_test("rates", rates, environment, end - time.monotonic())] if rates else []
    if failures := [result for result in results + rated if result.status == "FAILED"]:
        for result in failures:
            print(f"\n======== {result.name}\n{result.output}")
        log = Path(environment["E2E_NODE_LOG"]).read_text(errors="replace")
        print("\n======== the node's log", *log.splitlines()[-NODE_LOG_LINES:], "", sep="\n")
    return results + [show(result) for result in rated]


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tools", type=Path, required=True, help="made by scripts/test-gpu")
    parser.add_argument("-k", default="", help="select tests, as with pytest")
    parser.add_argument(
        "--adapter",
        choices=["real", "emulated", "none"],
        help="the default is the first of these that works; none means HTTP",
    )
    parser.add_argument(
        "--emulated-driver",
        action="store_const",
        dest="driver",
        const="emulated",
        default="real",
        help="use the emulated CUDA driver, as CI does, instead of a GPU",
    )
    parser.add_argument(
        "--seconds",
        type=int,
        default=RUN_SECONDS,
        help="the time limit of the whole run (default here: %(default)s)",
    )
    options = parser.parse_args()
    options.tools = options.tools.resolve()
    return options


def main():
    options, began = parse_arguments(), time.monotonic()
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    resource.setrlimit(resource.RLIMIT_MEMLOCK, resource.getrlimit(resource.RLIMIT_MEMLOCK)[1:] * 2)
    base = clean_environment(options.tools)
    try:
        found, gpu = execute([sys.executable, "-c", FIND_GPU, options.driver], base, RUN_SECONDS)
        if not found:
            raise CannotRunError(f"{sys.executable}: {gpu.splitlines()[-1]}")
        with contextlib.ExitStack() as stack:
            environment = first_working_store(stack, options, base)
            adapter = environment["E2E_ADAPTER"]
            route = "HTTP, without an adapter" if adapter == "none" else f"the {adapter} adapter"
            setting = f"{gpu.splitlines()[-1]}, over {route}"
            print(f"Running on {setting}")
            results = run_all(options, environment, began + options.seconds)
    except CannotRunError as error:
        print(f"test-gpu cannot run: {error}", file=sys.stderr)
        return 2
    counts = Counter(result.status for result in results)
    print()
    for result in results:
        if result.status == "FAILED" or (result.status == "SKIPPED" and options.driver == "real"):
            print(f"{result.status:8}{result.name}")
    totals = f"{counts['ok']} passed, {counts['FAILED']} failed, {counts['SKIPPED']} skipped"
    print(f"{totals} in {time.monotonic() - began:.0f} s on {setting}")
    if adapter != "real" and options.driver == "real":
        print("Without a real adapter, no transfer went directly to or from GPU memory.")
    return 1 if counts["FAILED"] else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
