"""Reads the table "Does my stack get RDMA?" of docs/training.md, and checks a row at the nodes."""

import itertools
import re
import uuid
from pathlib import Path
from typing import NamedTuple

import pytest
from programs import DATA, section


class Claim(NamedTuple):
    result: str
    change: str


def claims():
    """Returns the rows by their first column, without the versions."""
    lines = re.findall(r"^\|(.*)\|(.*)\|(.*)\|$", section("Does my stack get RDMA?"), re.MULTILINE)
    rows = {
        re.sub(r" \d[\d.]*\b", "", name.strip()): Claim(result.strip(), change.strip())
        for name, result, change in lines[2:]
    }
    assert len(rows) == len(lines[2:]), "two rows have the same name"
    return rows


def check(name, row, cluster, carried_by):
    """Runs each case of the row on a new bucket. Cases write to the working directory."""

    def new_folder():
        bucket = f"test-{uuid.uuid4().hex[:12]}"
        cluster.s3.create_bucket(Bucket=bucket)
        cluster.s3.put_object(Bucket=bucket, Key="job/given", Body=DATA)
        return bucket, f"s3://{bucket}/job"

    result = claims()[name].result
    for case in row.unchanged:
        bucket, url = new_folder()
        if result in ("RDMA", "HTTP"):
            with carried_by(result.lower()):
                case(url)
        elif result == "Error":
            with pytest.raises(Exception, match=r"No such file|does not exist|Repo id must"):
                case(url)
        else:
            assert result == "**Nothing is uploaded**"
            case(url)
            assert cluster.s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 1
            assert list(Path("s3:").rglob("*.safetensors"))
    for case in itertools.chain(*row.changed.values()):
        _, url = new_folder()
        with carried_by("rdma"):
            case(url)
