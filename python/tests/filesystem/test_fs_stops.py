"""Programs that stop leave the same objects and exit statuses as with s3fs.

The one difference: a file is discarded if an exception leaves its own `with` block. If that
exception is an exit with status 0, the status becomes 1.
"""

import gzip
import itertools
import json
import random
import subprocess
import sys

import pytest
import stopping_programs
from stopping_programs import CLOSERS, OPENERS, STOPS


def outcomes(fs, kind, folder, programs):
    """Returns each program's exit status, its file, and whether it has saved its checkpoint."""
    fs.pipe({f"{folder}/{index}/file": b"old" for index in range(len(programs))})
    command = [sys.executable, stopping_programs.__file__, kind, folder]
    statuses = subprocess.check_output(command, input=json.dumps(programs), text=True).split()
    stored = fs.cat(fs.find(folder))
    found = {}
    for index, (program, status) in enumerate(zip(programs, statuses, strict=True)):
        data = stored[f"{folder}/{index}/file"]
        data = gzip.decompress(data) if data.startswith(b"\x1f\x8b") else data
        found[program] = int(status), data, f"{folder}/{index}/checkpoint" in stored
    return found


def is_discarded(opener, stop, closer):
    # With fsspec.open, closing a compressor leaves the file below it open until the block ends.
    is_stored = stop == "nothing" or (stop == "sigterm closes" and opener != "w gzip url")
    return not is_stored and closer.startswith("by_its_block") and opener.startswith("w")


def compare(plain, folder, programs):
    expected = outcomes(plain, "s3fs", f"{folder}/s3fs", programs)
    for program, (status, _, saved) in expected.items():
        if is_discarded(*program):
            is_caught = program[2].endswith("caught")
            expected[program] = status or int(not is_caught), b"old", saved
    found = outcomes(plain, "objstore", f"{folder}/ours", programs)
    assert [(p, found[p], expected[p]) for p in programs if found[p] != expected[p]] == []


@pytest.mark.usefixtures("fs")
def test_each_stop_with_some_ways_to_close(plain, path):
    """Each stop meets the file's own block, and one other way in turn."""
    rng = random.Random(1)
    others = itertools.cycle(closer for closer in CLOSERS if closer != "by_its_block")
    pairs = [(s, c) for s in STOPS for c in ["by_its_block", next(others)]]
    compare(plain, path, [(rng.choice([*OPENERS]), *pair) for pair in pairs])


@pytest.mark.soak
@pytest.mark.usefixtures("fs")
@pytest.mark.parametrize("opener", OPENERS)
def test_each_stop_with_each_way_to_open_and_close(plain, path, opener):
    compare(plain, path, list(itertools.product([opener], STOPS, CLOSERS)))
