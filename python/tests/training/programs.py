"""The cases behind the table "Does my stack get RDMA?" of docs/training.md.

A case takes the URL of a folder and moves about 4 MiB. The folder holds one object, `given`,
for the cases that only read. Each case imports its own libraries, because they are spread over
two environments of scripts/test-apps-tools.
"""

import io
import os
import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import fsspec
import numpy as np

PAGE = Path(__file__).parents[3] / "docs/training.md"
VALUES = np.random.default_rng(1).random(2**19)
DATA = VALUES.tobytes()


def section(title):
    text = PAGE.read_text(encoding="utf-8").split(f"# {title}\n")[1]
    return text.split("\n##")[0]


def run_recipe(line, url):
    """Runs one line of the manual's `objstore cp` recipe, on the folder `url`."""
    recipe = re.search(r"```sh\n(.*?)```", section("Programs that need a local path"), re.DOTALL)
    command = recipe[1].splitlines()[line].replace("s3://bucket", url)
    subprocess.run(["sh", "-c", 'objstore() { "$E2E_BINARY" "$@"; }\n' + command], check=True)


download_model, upload_output = partial(run_recipe, 0), partial(run_recipe, 1)


def bucket_and_key(url):
    return url.removeprefix("s3://").split("/", 1)


def with_arrows_scheme(case):
    return lambda url: case(f"fsspec+{url}")


def with_s3fs(url):
    import s3fs

    s3fs.S3FileSystem().pipe(f"{url}/data", DATA)
    assert s3fs.S3FileSystem().cat(f"{url}/data") == DATA


def with_pandas(url):
    import pandas as pd

    pd.DataFrame({"x": VALUES}).to_parquet(f"{url}/x.parquet")
    assert np.array_equal(pd.read_parquet(f"{url}/x.parquet")["x"], VALUES)


def with_pyarrow(url):
    import pyarrow.dataset
    import pyarrow.parquet as pq

    table = pyarrow.table({"x": VALUES})
    pq.write_table(table, f"{url}/table/x.parquet")
    assert pq.read_table(f"{url}/table/x.parquet") == table
    assert pyarrow.dataset.dataset(f"{url}/table").to_table() == table


def torch_save(target):
    import torch

    torch.save(torch.tensor(VALUES), target)


def torch_load(source):
    import torch

    return torch.load(source)


def numpy_save(target):
    np.save(target, VALUES)


def through_files(save, load):
    def case(url):
        with fsspec.open(f"{url}/data", "wb") as file:
            save(file)
        with fsspec.open(f"{url}/data") as file:
            assert np.array_equal(load(file), VALUES)

    return case


def safetensors_save(url):
    import safetensors.numpy

    safetensors.numpy.save_file({"x": VALUES}, f"{url}/data")


def safetensors_load(url):
    import safetensors.numpy

    safetensors.numpy.load_file(f"{url}/given")


def with_our_safetensors(url):
    import torch

    from objstore_rdma import Client
    from objstore_rdma.safetensors import load_file, save_file

    with Client() as client:
        save_file(client, *bucket_and_key(f"{url}/data"), {"x": torch.tensor(VALUES)})
        assert np.array_equal(load_file(client, *bucket_and_key(f"{url}/data"))["x"], VALUES)


def llama():
    from transformers import LlamaConfig, LlamaForCausalLM

    config = LlamaConfig(vocab_size=8192, hidden_size=64, intermediate_size=8, num_hidden_layers=1)
    return LlamaForCausalLM(config)


def save_pretrained(folder):
    llama().save_pretrained(folder)


def from_pretrained(folder):
    from transformers import AutoModelForCausalLM

    return AutoModelForCausalLM.from_pretrained(folder)


def train(folder):
    from transformers import Trainer, TrainingArguments

    arguments = TrainingArguments(folder, max_steps=1, save_steps=1, use_cpu=True, report_to="none")
    samples = [{"input_ids": [1, 2], "labels": [1, 2]}]
    Trainer(llama(), arguments, train_dataset=samples).train()


def then_upload(save):
    def case(url):
        save("output")
        upload_output(url)
        assert fsspec.filesystem("s3").glob(f"{url}/output/**/model.safetensors")

    return case


def download_then_load(url):
    model = llama()
    model.save_pretrained("published")
    fsspec.filesystem("s3").put("published/", f"{url}/model/", recursive=True)
    download_model(url)
    assert from_pretrained("model").lm_head.weight.equal(model.lm_head.weight)


def boto3_client():
    import boto3

    return boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])


def boto3_transfers(url):
    Path("sent").write_bytes(DATA)
    boto3_client().upload_file("sent", *bucket_and_key(f"{url}/data"))
    boto3_client().download_file(*bucket_and_key(f"{url}/data"), "received")
    assert Path("received").read_bytes() == DATA


def boto3_put(url):
    bucket, key = bucket_and_key(f"{url}/data")
    boto3_client().put_object(Bucket=bucket, Key=key, Body=DATA)


def boto3_get(url, **options):
    bucket, key = bucket_and_key(f"{url}/given")
    assert boto3_client().get_object(Bucket=bucket, Key=key, **options)["Body"].read() == DATA


def boto3_download(url):
    file = io.BytesIO()
    boto3_client().download_fileobj(*bucket_and_key(f"{url}/given"), file)
    assert file.getvalue() == DATA


def with_mlflow(url):
    from mlflow import MlflowClient

    client = MlflowClient(Path("runs").absolute().as_uri())
    run = client.create_run(client.create_experiment("job", artifact_location=url)).info.run_id
    Path("sent").write_bytes(DATA)
    client.log_artifact(run, "sent")
    assert Path(client.download_artifacts(run, "sent")).read_bytes() == DATA


def with_cloudpathlib(url):
    from cloudpathlib import S3Client

    def path(cache):
        return S3Client(local_cache_dir=cache).CloudPath(f"{url}/data")

    path("writer").write_bytes(DATA)
    assert path("reader").read_bytes() == DATA


def smart_open_write(url):
    import smart_open

    with smart_open.open(f"{url}/data", "wb") as file:
        file.write(DATA)


def smart_open_read(url):
    import smart_open

    with smart_open.open(f"{url}/given", "rb") as file:
        assert file.read() == DATA


def fsspec_read(url):
    with fsspec.open(f"{url}/given") as file:
        assert file.read() == DATA


def with_ray_data(url):
    import ray.data

    ray.data.from_numpy(VALUES).write_parquet(f"{url}/table")
    batch = ray.data.read_parquet(f"{url}/table").take_batch(len(VALUES))
    assert np.array_equal(np.sort(batch["data"]), np.sort(VALUES))  # blocks arrive in any order


def with_ray_train(url):
    from ray.train import RunConfig
    from ray.train.torch import TorchTrainer

    def loop(config):  # nested, so that Ray sends its code to the worker
        import ray.train

        with open(f"{config['folder']}/weights", "wb") as file:
            file.write(DATA)
        ray.train.report({}, ray.train.Checkpoint.from_directory(config["folder"]))

    folder = Path("checkpoint").absolute()
    folder.mkdir(exist_ok=True)
    storage = RunConfig(storage_path=url, name="run")
    result = TorchTrainer(loop, train_loop_config={"folder": folder}, run_config=storage).fit()
    with result.checkpoint.as_directory() as restored:
        assert Path(restored, "weights").read_bytes() == DATA


def object_store_options():
    return {"aws_endpoint_url": os.environ["AWS_ENDPOINT_URL"], "aws_allow_http": "true"}


def with_polars(url):
    import polars as pl

    options = {"storage_options": object_store_options()}
    pl.DataFrame({"x": VALUES}).write_parquet(f"{url}/x.parquet", **options)
    assert np.array_equal(pl.read_parquet(f"{url}/x.parquet", **options)["x"], VALUES)


def polars_save(file):
    import polars as pl

    pl.DataFrame({"x": VALUES}).write_parquet(file)


def polars_load(file):
    import polars as pl

    return pl.read_parquet(file)["x"]


def with_delta(url):
    import deltalake
    import pyarrow

    options = {"storage_options": object_store_options()}
    deltalake.write_deltalake(f"{url}/table", pyarrow.table({"x": VALUES}), **options)
    assert np.array_equal(deltalake.DeltaTable(f"{url}/table", **options).to_pandas()["x"], VALUES)


@dataclass
class Row:
    """What the tests run for one row of the table."""

    # Each of these must have the result in the second column.
    unchanged: list[Callable] = field(default_factory=list)
    # For words in the third column, the cases that follow them. Each must use RDMA.
    changed: dict[str, list[Callable]] = field(default_factory=dict)
    # Workloads that test_libraries.py already requires to use RDMA.
    workloads: list[str] = field(default_factory=list)


def arrow_row(*cases):
    return Row(list(cases), {"`fsspec+s3://`": [with_arrows_scheme(case) for case in cases]})


# The keys are the first column, without the versions. TestPythonTraining runs these rows.
TRAINING_ROWS = {
    "Lightning": Row(workloads=["lightning"]),
    "`torch.distributed.checkpoint`": Row(workloads=["dcp", "dcp_async"]),
    "Hugging Face datasets": Row(
        workloads=["datasets_disk", "datasets_parquet", "datasets_stream"]
    ),
    "pandas with CSV": Row(workloads=["pandas_csv"]),
    "pyarrow, and pandas with Parquet": arrow_row(with_pyarrow, with_pandas),
    "PyTorch's and NumPy's `save` and `load`": Row(
        [torch_save, torch_load, numpy_save, np.load],
        {
            "`fsspec.open`": [
                through_files(torch_save, torch_load),
                through_files(numpy_save, np.load),
            ]
        },
    ),
    "safetensors": Row(
        [safetensors_save, safetensors_load], {"(#safetensors)": [with_our_safetensors]}
    ),
    "Transformers' `from_pretrained`": Row([from_pretrained], {"Copy": [download_then_load]}),
    "Transformers' `save_pretrained`": Row(
        [save_pretrained], {"Copy": [then_upload(save_pretrained)]}
    ),
}

# TestPythonStacks runs these. s3fs and boto3 need the variable before Python starts.
STACKS_ROWS = {
    "s3fs, but not its subclasses": Row([with_s3fs]),
    "boto3's [uploads and file downloads](#boto3)": Row([boto3_transfers, boto3_put]),
    "boto3's `get_object` without a closed range": Row(
        [boto3_get, partial(boto3_get, Range="bytes=0-")],
        {
            "`download_fileobj`": [boto3_download],
            "both ends": [partial(boto3_get, Range=f"bytes=0-{len(DATA) - 1}")],
        },
    ),
    "MLflow": Row([with_mlflow]),
    "cloudpathlib": Row([with_cloudpathlib]),
    "smart_open, writing": Row([smart_open_write]),
    "smart_open, reading": Row([smart_open_read], {"`fsspec.open`": [fsspec_read]}),
    "Ray Data": arrow_row(with_ray_data),
    "Ray Train's `storage_path`": arrow_row(with_ray_train),
    "Polars": Row([with_polars], {"`fsspec.open`": [through_files(polars_save, polars_load)]}),
    "delta-rs": Row([with_delta]),
    "Transformers' `Trainer`": Row([train], {"Copy": [then_upload(train)]}),
}
