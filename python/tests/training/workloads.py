"""Ordinary training code, which never imports objstore_rdma.

    workloads.py NAME save URL SEED        saves the values that SEED stands for below URL
    workloads.py NAME load URL SEED...     fails unless it loads the values of one of the seeds
    workloads.py NAME round URL SEED       saves and loads
    workloads.py NAME interrupt URL SEED   saves, and gets Ctrl-C between two writes to a file
    workloads.py NAME repeat URL           runs rounds until the file "stop" exists

Each workload imports its own libraries, so that a light one starts quickly.
"""

import io
import itertools
import os
import signal
import sys

import fsspec
import numpy as np

ROWS = 2048
ROW_BYTES = int(os.environ.get("WORKLOAD_MIB", "4")) * 2**20 // ROWS


def rows(seed):
    random = np.random.default_rng(seed)
    texts = ["x" + random.bytes(ROW_BYTES // 2).hex() for _ in range(ROWS)]
    return {"id": list(range(ROWS)), "text": texts}


def weights(seed):
    import torch

    torch.manual_seed(seed)
    state = {f"layer{i}": torch.rand(ROWS // 4, ROW_BYTES // 4) for i in range(4)}
    return state | {"norm": torch.rand(7).bfloat16(), "step": torch.tensor([seed])}


def comparable(state):
    return {
        name: (tensor.dtype, tensor.shape, tensor.float().cpu().numpy().tobytes())
        for name, tensor in state.items()
    }


class Lightning:
    """Training that resumes after one step must equal training that never stopped."""

    def __init__(self, accelerator="cpu"):
        self._accelerator = accelerator

    def fit(self, seed, steps, save_to=None, resume_from=None):
        import lightning
        import torch
        from lightning.pytorch.callbacks import ModelCheckpoint
        from lightning.pytorch.plugins.environments import LightningEnvironment

        class Model(lightning.LightningModule):
            def __init__(self):
                super().__init__()
                self.layer = torch.nn.Linear(ROWS // 2, ROW_BYTES // 4)

            def training_step(self, batch):
                return self.layer(batch).square().mean()

            def configure_optimizers(self):
                return torch.optim.SGD(self.parameters(), lr=0.01, momentum=0.9)

        torch.manual_seed(seed)
        model = Model()
        checkpoint = ModelCheckpoint(save_to, "model", enable_version_counter=False)
        lightning.Trainer(
            accelerator=self._accelerator,
            devices=1,
            plugins=[LightningEnvironment()],  # whatever Slurm or MPI the host has
            max_epochs=steps,
            callbacks=[checkpoint] if save_to else [],
            enable_checkpointing=bool(save_to),
            enable_model_summary=False,
            enable_progress_bar=False,
            logger=False,
        ).fit(model, torch.utils.data.DataLoader(torch.ones(1, ROWS // 2)), ckpt_path=resume_from)
        return comparable(model.state_dict())

    def expected(self, seed):
        return self.fit(seed, steps=2)

    def save(self, url, seed):
        self.fit(seed, steps=1, save_to=url)

    def load(self, url):
        return self.fit(0, steps=2, resume_from=f"{url}/model.ckpt")


class Torch:
    def expected(self, seed):
        return comparable(weights(seed))

    def save(self, url, seed):
        import torch

        with fsspec.open(f"{url}/model.pt", "wb") as file:
            torch.save(weights(seed), file)

    def load(self, url):
        import torch

        with fsspec.open(f"{url}/model.pt") as file:
            return comparable(torch.load(file))


class Dcp(Torch):
    def save(self, url, seed):
        import torch.distributed.checkpoint as dcp

        dcp.save(weights(seed), checkpoint_id=url)

    def load(self, url):
        import torch.distributed.checkpoint as dcp

        state = weights(0)
        dcp.load(state, checkpoint_id=url)
        return comparable(state)


class DcpAsync(Dcp):
    def save(self, url, seed):
        import torch.distributed.checkpoint as dcp

        dcp.async_save(weights(seed), checkpoint_id=url).result()


class Table:
    expected = staticmethod(rows)


class DatasetsDisk(Table):
    def save(self, url, seed):
        import datasets

        datasets.Dataset.from_dict(rows(seed)).save_to_disk(url)

    def load(self, url):
        import datasets

        return datasets.load_from_disk(url).to_dict()


class DatasetsParquet(Table):
    def save(self, url, seed):
        import datasets

        datasets.Dataset.from_dict(rows(seed)).to_parquet(f"{url}/0.parquet", batch_size=ROWS // 8)

    def load(self, url):
        import datasets

        files = f"{url}/*.parquet"
        return datasets.load_dataset("parquet", data_files=files, cache_dir=".")["train"].to_dict()


class DatasetsStream(Table):
    """The parent uses the file system before it forks the DataLoader's workers."""

    def save(self, url, seed):
        import datasets

        dataset = datasets.Dataset.from_dict(rows(seed))
        for i in range(2):
            dataset.shard(2, i).to_json(f"{url}/{i}.jsonl", batch_size=ROWS // 8)

    def load(self, url):
        import datasets
        from torch.utils.data import DataLoader

        stream = datasets.load_dataset("json", data_files=f"{url}/*.jsonl", streaming=True)["train"]
        assert next(iter(stream))["id"] == 0
        loader = DataLoader(
            stream, batch_size=256, collate_fn=list, num_workers=2, multiprocessing_context="fork"
        )
        samples = sorted(itertools.chain.from_iterable(loader), key=lambda sample: sample["id"])
        return {column: [sample[column] for sample in samples] for column in samples[0]}


class PandasCsv(Table):
    def save(self, url, seed):
        import pandas as pd

        pd.DataFrame(rows(seed)).to_csv(f"{url}/table.csv", index=False)

    def load(self, url):
        import pandas as pd

        return pd.read_csv(f"{url}/table.csv").to_dict("list")


class PandasParquet(Table):
    def save(self, url, seed):
        import pandas as pd

        frame = pd.DataFrame(rows(seed))
        frame.to_parquet(f"{url}/table.parquet", storage_options={}, row_group_size=ROWS // 8)

    def load(self, url):
        import pandas as pd

        return pd.read_parquet(f"{url}/table.parquet", storage_options={}).to_dict("list")


class Arrow(Table):
    def save(self, url, seed):
        import pyarrow as pa
        import pyarrow.parquet as pq

        fs, path = fsspec.url_to_fs(f"{url}/table.parquet")
        pq.write_table(pa.table(rows(seed)), path, filesystem=fs, row_group_size=ROWS // 8)

    def load(self, url):
        import pyarrow.dataset

        fs, path = fsspec.url_to_fs(url)
        return pyarrow.dataset.dataset(path, filesystem=fs).to_table().to_pydict()


WORKLOADS = {
    "lightning": Lightning(),
    "torch": Torch(),
    "dcp": Dcp(),
    "dcp_async": DcpAsync(),
    "datasets_disk": DatasetsDisk(),
    "datasets_parquet": DatasetsParquet(),
    "datasets_stream": DatasetsStream(),
    "pandas_csv": PandasCsv(),
    "pandas_parquet": PandasParquet(),
    "arrow": Arrow(),
}


def interrupt_before_a_write(frame, event, _):
    """A profile function. The signal arrives before `write` starts, so the file cannot see it."""
    if event == "call" and frame.f_code.co_name == "write":
        file = frame.f_locals.get("self")
        is_remote = isinstance(file, io.IOBase) and hasattr(file, "fs")
        if is_remote and file.tell() > ROWS * ROW_BYTES // 4:
            sys.setprofile(None)
            print("sent Ctrl-C", flush=True)
            signal.raise_signal(signal.SIGINT)


def main(name, action, url, *seeds):
    signal.signal(signal.SIGINT, signal.default_int_handler)  # background jobs inherit SIG_IGN
    workload = WORKLOADS[name]
    if action == "load":
        values = workload.load(url)
        assert any(values == workload.expected(int(seed)) for seed in seeds), "wrong values"
    elif action == "round":
        main(name, "save", url, *seeds)
        main(name, "load", url, *seeds)
    elif action == "repeat":
        for seed in itertools.takewhile(lambda _: not os.path.exists("stop"), itertools.count(1)):
            main(name, "round", f"{url}/{seed}", seed)
            print("finished a round", flush=True)
    else:
        if action == "interrupt":
            sys.setprofile(interrupt_before_a_write)
        workload.save(url, int(*seeds))


if __name__ == "__main__":
    main(*sys.argv[1:])
