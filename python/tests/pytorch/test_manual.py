"""Runs the manual's examples."""

import re
from pathlib import Path

import pytest


@pytest.mark.filterwarnings("error::objstore_rdma.FallbackWarning")
@pytest.mark.parametrize("page", ["python/README.md", "docs/python.md", "docs/training.md"])
def test_the_examples_run_over_rdma(bucket, page):
    text = (Path(__file__).parents[3] / page).read_text(encoding="utf-8")
    names = {}
    for example in re.findall(r"```python\n(.*?)```", text, re.DOTALL):
        exec(re.sub(r"\bbucket\b", bucket, example), names)
    assert names["client"].stats().dc_bytes > 0
