"""A deterministic training job for resume_test.go and failback_test.go.

training_job.py save MIB SECONDS   trains, and saves both kinds of checkpoint after each step
training_job.py resume MIB FILE    resumes from each kind with the manual's code, which is in FILE
training_job.py advance MIB A-B    loads step A unless that is 0, and trains and saves up to step B
training_job.py verify MIB STEP    requires both kinds of checkpoint to hold that step
"""

import runpy
import sys
import time

import fsspec
import torch
import torch.distributed.checkpoint as dcp
from objstore_rdma.checkpoint import StorageReader, StorageWriter

MAX_STEPS = 150
WIDTH = 512


class Job:
    def __init__(self, mib):
        torch.manual_seed(0)
        self.model = torch.nn.Linear(WIDTH, (mib << 20) // (8 * WIDTH))  # half is for the momentum
        self.optimizer = torch.optim.SGD(self.model.parameters(), lr=1, momentum=0.9)
        self.state = {"step": 0, "model": self.model.state_dict(), "momentum": {}}
        for name, weights in self.model.named_parameters():
            momentum = self.state["momentum"][name] = torch.zeros_like(weights)
            self.optimizer.state[weights]["momentum_buffer"] = momentum

    def train(self):
        self.state["step"] += 1
        torch.manual_seed(self.state["step"])
        self.optimizer.zero_grad()
        self.model(torch.randn(4, WIDTH)).square().mean().backward()
        self.optimizer.step()

    def save_in_place(self):
        dcp.save(self.state, storage_writer=StorageWriter("s3://one-path/latest"))

    def save_and_rotate(self):
        step = self.state["step"]
        dcp.save(self.state, checkpoint_id=f"s3://rotating/step-{step}")
        if step > 1:
            fsspec.filesystem("s3").rm(f"rotating/step-{step - 1}", recursive=True)


def save(mib, seconds):
    job = Job(mib)
    for _ in range(MAX_STEPS):
        job.train()
        job.save_in_place()
        job.save_and_rotate()
        print("saved step", job.state["step"], flush=True)
        time.sleep(float(seconds))
    sys.exit("no checkpoint has arrived at the second site during all these saves")


def resume(mib, manual):
    documented = runpy.run_path(manual)["resume"]
    for pattern, save_again in {
        "s3://rotating/step-*": Job.save_and_rotate,
        "s3://one-path/latest": Job.save_in_place,
    }.items():
        job, uninterrupted = Job(mib), Job(mib)
        path = documented(job.state, pattern)
        print("resumed from", path, "at step", job.state["step"], flush=True)
        assert job.state["step"] > 0
        for _ in range(job.state["step"]):
            uninterrupted.train()
        torch.testing.assert_close(job.state, uninterrupted.state, rtol=0, atol=0)

        job.train()
        save_again(job)
        uninterrupted.train()
        job = Job(mib)
        documented(job.state, pattern)
        torch.testing.assert_close(job.state, uninterrupted.state, rtol=0, atol=0)


def verify(mib, step):
    uninterrupted = Job(mib)
    for _ in range(int(step)):
        uninterrupted.train()
    for path in f"s3://rotating/step-{step}", "s3://one-path/latest":
        job = Job(mib)
        dcp.load(job.state, storage_reader=StorageReader(path))
        torch.testing.assert_close(job.state, uninterrupted.state, rtol=0, atol=0)
    return job


def advance(mib, steps):
    first, last = map(int, steps.split("-"))
    job = verify(mib, first) if first else Job(mib)
    while job.state["step"] < last:
        job.train()
        job.save_in_place()
        job.save_and_rotate()


{"save": save, "resume": resume, "advance": advance, "verify": verify}[sys.argv[1]](int(sys.argv[2]), sys.argv[3])
