"""Lightning on SLURM: `requeued.py URL COUNT` gets COUNT times SIGUSR1 while it reads its data."""

import os
import random
import signal
import sys
import threading
import time
from pathlib import Path

import fsspec
import lightning
import torch
from lightning.pytorch.plugins.environments import SLURMEnvironment

URL, COUNT = sys.argv[1], int(sys.argv[2])
DATA = random.Random(1).randbytes(1 << 20)
fs, root = fsspec.url_to_fs(URL)
requeues = Path("requeues")


def send_signals():
    rng = random.Random(2)
    for sent in range(1, COUNT + 1):
        time.sleep(rng.uniform(0, 0.005))
        reads = Samples.reads
        while Samples.reads < reads + 1:  # the last handler has returned
            time.sleep(0.001)
        time.sleep(rng.uniform(0, 0.005))
        os.kill(os.getpid(), signal.SIGUSR1)
        while requeues.stat().st_size < sent:
            time.sleep(0.001)


class Samples(torch.utils.data.Dataset):
    reads = 0

    def __len__(self):
        return 2

    def __getitem__(self, index):
        sender = threading.Thread(target=send_signals, daemon=True)
        if index == 1:
            sender.start()
        while sender.is_alive():
            with fs.open(f"{root}/data") as file:
                assert file.read() == DATA
            Samples.reads += 1
        return torch.ones(64)


class Model(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(64, 64)

    def training_step(self, batch):
        return self.layer(batch).sum()

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), lr=0)


requeues.touch()
Path("scontrol").write_text("#!/bin/sh\necho >> requeues\n")
Path("scontrol").chmod(0o755)
os.environ.update(PATH=f"{Path.cwd()}:{os.environ['PATH']}", SLURM_JOB_ID="1")
fs.pipe(f"{root}/data", DATA)
model = Model()
trainer = lightning.Trainer(
    default_root_dir=URL,
    plugins=[SLURMEnvironment()],
    max_epochs=1,
    logger=False,
    enable_checkpointing=False,
    enable_progress_bar=False,
)
trainer.fit(model, torch.utils.data.DataLoader(Samples()))
saved = fs.glob(f"{root}/hpc_ckpt_*.ckpt")
assert len(saved) == COUNT, len(saved)
for path in saved:
    with fs.open(path) as file:
        assert torch.equal(torch.load(file)["state_dict"]["layer.weight"], model.layer.weight)
