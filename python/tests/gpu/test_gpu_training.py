"""Training jobs, and the check of their host."""

import os
import warnings
from types import SimpleNamespace

import botocore.session
import pytest
import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp
from gpus import ADAPTER, EMULATED, REACHABLE, ROUTE, checksum, noise, note

from cluster.check_command import check_in_new_process, contents
from objstore_rdma import safetensors
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.dataset import ObjectDataset

needs_kernels = pytest.mark.real_gpu("runs no kernels")


@pytest.fixture
def mesh(monkeypatch):
    """A group of one rank, because NCCL allows only one on a GPU."""
    monkeypatch.setenv("MASTER_ADDR", "127.0.0.1")  # for the checkpoint process
    monkeypatch.setenv("GLOO_SOCKET_IFNAME", "lo")
    monkeypatch.setenv("NCCL_SOCKET_IFNAME", "lo")
    monkeypatch.setenv("NCCL_IB_DISABLE", "1")
    torch.cuda.set_device(0)
    dist.init_process_group("cpu:gloo,cuda:nccl", store=dist.HashStore(), rank=0, world_size=1)
    yield dist.init_device_mesh("cuda", (1,))
    dist.destroy_process_group()


class Job:
    """A sharded model and its optimizer."""

    def __init__(self, mesh):
        fully_shard = getattr(pytest.importorskip("torch.distributed.fsdp"), "fully_shard", None)
        if not fully_shard:
            pytest.skip("fully_shard needs PyTorch 2.6")
        layers = [torch.nn.Linear(1024, 1537), torch.nn.LayerNorm(1537), torch.nn.Linear(1537, 9)]
        self._model = torch.nn.Sequential(*layers).to(mesh.device_type)
        for module in (layers[0], self._model):
            fully_shard(module, mesh=mesh)
        self._optimizer = torch.optim.AdamW(self._model.parameters())
        self._batch = torch.rand(16, 1024, device=mesh.device_type)
        self.step()

    def step(self):
        self._model(self._batch).square().mean().backward()
        self._optimizer.step()
        self._optimizer.zero_grad()

    def state(self):
        from torch.distributed.checkpoint.state_dict import get_state_dict

        model, optimizer = get_state_dict(self._model, self._optimizer)
        return {"model": model, "optimizer": optimizer}

    def load(self, reader):
        from torch.distributed.checkpoint.state_dict import set_state_dict

        dcp.load(state := self.state(), storage_reader=reader)
        parts = {"model_state_dict": state["model"], "optim_state_dict": state["optimizer"]}
        set_state_dict(self._model, self._optimizer, **parts)

    def values(self):
        """Returns copies of all tensors, and does not wait for the GPU."""
        tensors = {}
        for name, parameter in self._model.named_parameters():
            tensors[name] = parameter
            tensors |= {f"{name}.{k}": v for k, v in self._optimizer.state[parameter].items()}
        local = {n: t.to_local() if hasattr(t, "to_local") else t for n, t in tensors.items()}
        return {name: tensor.detach().clone() for name, tensor in local.items()}


def async_options(method):
    """Returns the arguments of async_save that choose a stager and a process."""
    from torch.distributed.checkpoint import staging, state_dict_saver

    if method != "async_save" and not hasattr(staging, "DefaultStager"):
        pytest.skip("DefaultStager needs PyTorch 2.9")
    options = {}
    if "DefaultStager" in method:
        options["async_stager"] = staging.DefaultStager()
    if "process" in method:
        options["async_checkpointer_type"] = state_dict_saver.AsyncCheckpointerType.PROCESS
    return options


@needs_kernels
@pytest.mark.parametrize(
    "method", ["save", "async_save", "process", "DefaultStager", "DefaultStager-process"]
)
def test_fsdp_resumes_from_the_step_that_it_saved(gpu, bucket, new_client, mesh, method):
    client, job, saved = new_client(), Job(mesh), {}
    options = {} if method == "save" else async_options(method)
    for url in (f"s3://{bucket}/first", f"s3://{bucket}/second"):  # the second reuses memory
        gpu.delay()
        job.step()
        saved[url], writer = job.values(), StorageWriter(url, client)
        if method == "save":
            dcp.save(job.state(), storage_writer=writer)
            continue
        if "async_stager" in options:
            gpu.synchronize()  # DefaultStager copies on a stream of its own, and does not wait
        upload = dcp.async_save(job.state(), storage_writer=writer, **options)
        if hasattr(upload, "staging_completion"):
            upload.staging_completion.result()
            upload = upload.upload_completion
        for _ in range(5):
            job.step()
        upload.result()
    if "async_stager" in options:
        options["async_stager"].close()
    for url, values in saved.items():
        resumed = Job(mesh)
        resumed.load(StorageReader(url, client))
        gpu.verify(resumed.values(), {n: checksum(gpu.to_host(t)) for n, t in values.items()})


def test_forked_loader_workers_read_after_cuda_has_started(gpu, bucket, new_client):
    client, (state, expected) = new_client(), gpu.new_state()
    safetensors.save_file(client, bucket, "model", state)
    samples = [noise(20_000) for _ in range(8)]
    for result in client.put_many(bucket, {f"train/{i}": s for i, s in enumerate(samples)}):
        result.check()

    def decode(_, data):
        return torch.frombuffer(data, dtype=torch.uint8)

    warnings.filterwarnings("ignore", ".*use of fork", DeprecationWarning)
    loader = torch.utils.data.DataLoader(
        ObjectDataset(f"s3://{bucket}/train", client, transform=decode),
        batch_size=2,
        num_workers=2,
        multiprocessing_context="fork",
        pin_memory=not EMULATED,
        timeout=60,
    )
    batches = iter(loader)
    gpu.fill_all(state.values())
    safetensors.load_into(client, bucket, "model", state)  # while the workers share our pages
    assert [checksum(s) for batch in batches for s in batch] == [checksum(s) for s in samples]
    gpu.verify(state, expected)


@needs_kernels
def test_lightning_resumes(bucket, monkeypatch):
    pytest.importorskip("lightning")
    pytest.importorskip("s3fs")
    import fsspec

    from training.workloads import Lightning

    monkeypatch.setenv("OBJSTORE_RDMA", "auto" if ADAPTER == "none" else "require")
    # The package's entry point does the same, but only if it is installed.
    fsspec.register_implementation("s3", "_objstore_fsspec.S3FileSystem", clobber=True)
    assert fsspec.get_filesystem_class("s3").__module__.startswith("objstore_rdma.")
    workload = Lightning("cuda")
    workload.save(f"s3://{bucket}/run", seed=1)
    is_same = workload.load(f"s3://{bucket}/run") == workload.expected(seed=1)
    assert is_same


def test_the_check_moves_a_whole_part_on_each_path(bucket):
    if ADAPTER == "none":
        pytest.skip("without an adapter, the check does not look at GPUs")
    first = os.environ.get("CUDA_VISIBLE_DEVICES", "0").split(",")[0]
    one_gpu = {"CUDA_VISIBLE_DEVICES": first, "EMULATED_GPU": "healthy", "EMULATED_GPUS": "1"}
    one_port = {"OBJSTORE_DEVICES": "mlx5_0"} if ADAPTER == "emulated" else {}
    result = check_in_new_process(bucket, **one_gpu, **one_port)
    for row in result.findings:
        if row["check"].startswith("gpu"):
            words = (row["status"], row.get("direction"), row["message"])
            note(f"{' '.join(filter(None, words))} ({ROUTE})")
    # Whether memory may be locked depends on the machine.
    assert {row["check"] for row in result.findings if row["status"] == "failed"} <= {"memlock"}
    for path in ("direct", "staged") if REACHABLE else ("staged",):
        for direction in ("download", "upload"):
            assert result.says("ok", "gpu_path", direction, f"{path}, 64 MiB verified at")
    if REACHABLE:
        assert result.says("ok", "gpu_path", "registration takes")
    else:
        assert result.says("warning", "gpu_path", "do not set OBJSTORE_GPU=direct")
    assert "OBJSTORE_GPU=" in str(result.findings[-1])
    s3 = botocore.session.Session().create_client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
    assert contents(SimpleNamespace(s3=s3), bucket) == []
