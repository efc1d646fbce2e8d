"""Which processes print a line for OBJSTORE_STATS. Each case is a new interpreter."""

import json
import os
import re
import subprocess
import sys

import pytest

COUNT = "from objstore_rdma._stats import count_library_bytes as count"


@pytest.fixture
def run(tmp_path):
    """Returns the program's output and its lines. sitecustomize stands in for the .pth file."""
    (tmp_path / "sitecustomize.py").write_text("import _objstore_stats")

    def run(program, value="1"):
        (tmp_path / "program.py").write_text(program)
        path = os.pathsep.join([str(tmp_path), *filter(None, sys.path)])
        variables = os.environ | {"OBJSTORE_STATS": value, "PYTHONPATH": path}
        command = [sys.executable, tmp_path / "program.py"]
        done = subprocess.run(command, env=variables, capture_output=True, text=True, check=True)
        lines = re.findall("objstore-stats: (.*)\n", done.stderr)
        assert len(lines) == len(done.stderr.splitlines()), done.stderr
        return done.stdout, [json.loads(line) for line in lines]

    return run


def test_a_program_that_never_imports_the_package_prints_zeros(run):
    output, (zeros,) = run("import os, sys; print(os.getpid(), 'objstore_rdma' in sys.modules)")
    assert output == f"{zeros['pid']} False\n"
    _, (counted,) = run(f"{COUNT}; count('call', 5)", ' "Yes" ')
    assert list(counted) == list(zeros)
    assert counted | {"pid": zeros["pid"]} == zeros | {"http_bytes": 5, "http_reasons": {"call": 5}}


def test_off_prints_nothing(run):
    assert run("", "0") == ("", [])


def test_a_file_with_the_descriptor_of_stderr_gets_no_line(tmp_path):
    program = "import _objstore_stats, os; assert os.open('file', os.O_CREAT | os.O_WRONLY) == 2"
    variables = os.environ | {"OBJSTORE_STATS": "1", "PYTHONPATH": os.pathsep.join(sys.path)}
    command = ["sh", "-c", '"$0" -c "$1" 2>&-', sys.executable, program]
    subprocess.run(command, cwd=tmp_path, env=variables, check=True)
    assert (tmp_path / "file").read_text() == ""


def test_idle_workers_print_nothing(run):
    program = """if __name__ == "__main__":
        import multiprocessing, os, sys
        if not os.fork():
            sys.exit()
        os.wait()
        for method in ("spawn", "forkserver", "fork"):
            (worker := multiprocessing.get_context(method).Process()).start()
            worker.join()
        print(os.getpid())
    """
    output, lines = run(program)
    assert [line["pid"] for line in lines] == [int(output)]


def test_a_spawned_worker_reports_what_its_imports_move(run):
    program = f"""{COUNT}; count("call", 1)\nif __name__ == "__main__":
        import multiprocessing
        multiprocessing.get_context("spawn").Process().start()
    """
    assert [line["http_bytes"] for line in run(program)[1]] == [1, 1]


def test_the_line_includes_what_exit_handlers_move(run):
    program = f"import atexit; atexit.register(lambda: count('call', 2)); {COUNT}; count('call', 1)"
    assert [line["http_bytes"] for line in run(program)[1]] == [3]
