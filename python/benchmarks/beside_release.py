"""Alternates a benchmark's rounds between this package and the last release's.

Each side has its own process. E2E_RELEASED_ENV says which package and nodes the release's uses.
"""

import json
import os
import statistics
import subprocess
import sys
from contextlib import ExitStack, contextmanager


def serve_rounds(side):
    for _ in sys.stdin:
        print(json.dumps(side.round()), flush=True)


@contextmanager
def side_process(script, variables):
    """Yields a function that runs one round."""
    command, pipe = [sys.executable, script, "rounds"], subprocess.PIPE
    with subprocess.Popen(command, env=variables, stdin=pipe, stdout=pipe, text=True) as process:

        def run():
            print(file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())

        yield run


def compare(script, count, **variables):
    """Prints the medians of `count` rounds. With an argument, the script must call serve_rounds."""
    released = dict(line.split("=", 1) for line in json.loads(os.environ["E2E_RELEASED_ENV"]))
    with ExitStack() as stack:
        sides = [
            stack.enter_context(side_process(script, env | variables))
            for env in (released, os.environ)
        ]
        rounds = {side: [] for side in sides}
        for i in range(count + 1):
            for side in reversed(sides) if i % 2 else sides:
                rounds[side].append(side())
    print("\n| | Release | Now | Ratio |\n|---|---|---|---|")
    for name in rounds[sides[0]][0]:
        columns = [[one[name] for one in rounds[side][1:]] for side in sides]  # one warms up
        cells = [f"{statistics.median(c):.2f} ({min(c):.2f} to {max(c):.2f})" for c in columns]
        before, now = map(statistics.median, columns)
        ratio = f"{now / before:.2f}" if before >= 0.01 else ""
        print(f"| {name} | {' | '.join(cells)} | {ratio} |")
