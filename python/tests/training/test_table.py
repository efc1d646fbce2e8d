"""Holds the table "Does my stack get RDMA?" to the cases in programs.py, and runs TRAINING_ROWS."""

import pytest
import table
from programs import STACKS_ROWS, TRAINING_ROWS
from workloads import WORKLOADS


def test_each_row_has_cases_or_says_that_it_is_not_tested():
    rows = TRAINING_ROWS | STACKS_ROWS
    claims = {name: c for name, c in table.claims().items() if "not tested" not in c.result}
    assert sorted(claims) == sorted(rows)
    for name, (result, change) in claims.items():
        row = rows[name]
        assert row.unchanged or (row.workloads and result == "RDMA"), name
        assert set(row.workloads) <= set(WORKLOADS), name
        assert all(words in change for words in row.changed), name
        assert row.changed or not change, name


@pytest.mark.parametrize("name", [name for name, row in TRAINING_ROWS.items() if row.unchanged])
def test_a_row_is_true(cluster, carried_by, monkeypatch, tmp_path, name):
    monkeypatch.setenv("OBJSTORE_RDMA", "auto")
    monkeypatch.chdir(tmp_path)
    table.check(name, TRAINING_ROWS[name], cluster, carried_by)
