"""Runs scripts, one at a time, without importing the training libraries again for each.

The imports take far longer than a script does. A server process therefore imports them once and
forks for each script. It has used neither S3 nor objstore_rdma, so a script sees only its own
variables. Unlike a child of multiprocessing, a script ends as an interpreter does: finalizers
run, and one of them could commit a partial file.
"""

import contextlib
import gc
import importlib
import json
import os
import runpy
import signal
import subprocess
import sys
from pathlib import Path

from harness import wait_until

PRELOADED = ["lightning", "torch._dynamo", "torch.distributed.checkpoint", "datasets", "s3fs"]


class Script:
    """A script that has been started, with `folder` as its working directory."""

    def __init__(self, pid, folder):
        self.pid = pid
        self.folder = folder

    def output(self):
        return (self.folder / "output").read_text()

    def has_ended(self):
        return (self.folder / "status").exists()

    def wait(self):
        """Returns the exit status."""
        wait_until(self.has_ended, "the script to end")
        return int((self.folder / "status").read_text())

    def wait_for(self, condition, what):
        wait_until(lambda: self.has_ended() or condition(), what)
        assert not self.has_ended(), f"the script ended before {what}"

    def kill(self):
        if not self.has_ended():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)


@contextlib.contextmanager
def launcher(environment):
    """Yields `start(folder, argv, variables, fresh)`. A fresh script gets a new interpreter."""

    def start(folder, argv, variables, fresh):
        (folder / "output").touch()
        request = [str(folder), list(map(str, argv)), variables, fresh]
        print(json.dumps(request), file=server.stdin, flush=True)
        return Script(int(server.stdout.readline()), folder)

    with subprocess.Popen(
        [sys.executable, __file__],
        env=environment | {"PYTHONPATH": str(Path(__file__).parents[1])},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as server:
        yield start


def _become_script(folder, argv, variables, fresh):
    os.setsid()
    os.chdir(folder)
    output = os.open("output", os.O_WRONLY | os.O_APPEND)
    os.dup2(output, 1)
    os.dup2(output, 2)
    os.environ.update(variables)
    if fresh:
        os.execv(sys.executable, [sys.executable, *argv])
    sys.argv = argv
    runpy.run_path(argv[0], run_name="__main__")
    sys.exit()


def _serve():
    for module in PRELOADED:
        importlib.import_module(module)
    assert "objstore_rdma" not in sys.modules
    gc.freeze()  # a collection in a child would copy every page
    for line in sys.stdin:
        folder, *request = json.loads(line)
        if (pid := os.fork()) == 0:
            _become_script(folder, *request)
        print(pid, flush=True)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        staged = Path(folder, "status.next")
        staged.write_text(str(status))
        staged.rename(staged.with_suffix(""))


if __name__ == "__main__":
    _serve()
