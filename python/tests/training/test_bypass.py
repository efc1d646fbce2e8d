"""Runs the manual's table of calls that bypass fsspec, and what it says to write instead."""

import re
from pathlib import Path

import boto3
import fsspec
import numpy as np
import pandas as pd
import pyarrow.dataset
import pyarrow.parquet as pq
import pytest
import s3fs
import safetensors.torch
import torch
from transformers import AutoModel, LlamaConfig

PAGE = Path(__file__).parents[3] / "docs/training.md"


def table_rows():
    section = PAGE.read_text(encoding="utf-8").split("## Calls that bypass fsspec")[1]
    lines = [line for line in section.split("\n## ")[0].splitlines() if line.startswith("| `")]
    assert lines
    return [re.fullmatch(r"\| `(.+?)` \| (\w+).* \| `(.+)` \|", line).groups() for line in lines]


def test_each_call_does_what_the_manual_says(bucket, carried_by, monkeypatch, tmp_path, subtests):
    """The rows run in order on one key, so a row reads what an earlier one wrote."""
    monkeypatch.setenv("OBJSTORE_RDMA", "auto")
    monkeypatch.chdir(tmp_path)
    url = f"s3://{bucket}/key"
    fs, path = fsspec.url_to_fs(url)
    array = np.random.default_rng(1).random(2**17)
    frame = pd.DataFrame({"x": array})
    config = LlamaConfig(vocab_size=4096, hidden_size=64, intermediate_size=8, num_hidden_layers=1)
    names = {m.__name__: m for m in (boto3, fsspec, pyarrow, s3fs, safetensors, torch)}
    names.update(np=np, pd=pd, pq=pq, AutoModel=AutoModel, model=AutoModel.from_config(config))
    names.update(url=url, bucket=bucket, key="key", fs=fs, path=path, array=array, frame=frame)
    names.update(table=pyarrow.table(frame), state={"x": torch.tensor(array)})
    fs.pipe(url, frame.to_parquet())

    for call, result, instead in table_rows():
        with subtests.test(call):
            if result == "HTTP":
                with carried_by("http"):
                    exec(call, names)
            elif result == "Error":
                with pytest.raises(Exception, match=r"No such file|does not exist|Repo id must"):
                    exec(call, names)
            else:
                fs.rm(url)  # from here on, the URL names a folder
                exec(call, names)
                assert not fs.find(bucket)
                Path("s3:").rename("stray")
            with carried_by("rdma"):
                exec(instead, names)
