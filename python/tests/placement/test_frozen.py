"""Runs the cases that freeze nodes. Each takes seconds, so they have a cluster of their own."""

from cluster.test_preloaded import run_with_gpu


def test_a_frozen_storage_node(tmp_path):
    run_with_gpu("frozen_cases.py", tmp_path)
