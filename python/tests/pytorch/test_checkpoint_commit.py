"""Interrupted, concurrent and late saves."""

import pickle

import pytest
import torch
import torch.distributed.checkpoint as dcp
from support import SINGLE_PROCESS

from objstore_rdma import Client
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.errors import NotFoundError, PreconditionError, UnavailableError

pytestmark = pytest.mark.filterwarnings(SINGLE_PROCESS)


def state_at(step):
    return {"step": step, "weight": torch.full((100,), step)}


class Run:
    """Saves numbered checkpoints to one path."""

    def __init__(self, client, bucket):
        self.client, self.bucket, self.path = client, bucket, f"s3://{bucket}/run"

    def save(self, step, overwrite=True, **options):
        writer = StorageWriter(self.path, self.client, overwrite=overwrite)
        try:
            dcp.save(state_at(step), storage_writer=writer, **options)
        except dcp.CheckpointException as error:
            raise error.failures[0][0] from None

    def step(self, suffix=""):
        reader, state = StorageReader(self.path + suffix, self.client), state_at(-1)
        try:
            reader.read_metadata()
        except NotFoundError:
            return None
        dcp.load(state, storage_reader=reader)
        assert state["weight"].eq(state["step"]).all()
        return state["step"]

    def keys(self):
        return {info.key for info in self.client.list_objects(self.bucket)}

    def intercept(self, method, action):
        """Turns the next call of a client's method into `action(call)`."""

        def once(*args, **kwargs):
            delattr(self.client, method)
            return action(lambda: getattr(self.client, method)(*args, **kwargs))

        setattr(self.client, method, once)

    def lose(self, method):
        """Fails the next call, and returns a list through which it can take effect later."""
        delayed = []

        def fail(call):
            delayed.append(call)
            raise UnavailableError("no answer")

        self.intercept(method, fail)
        return delayed


@pytest.fixture
def run(cluster, bucket):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield Run(client, bucket)


@pytest.fixture(params=[None, 1])
def previous(request, run):
    if request.param:
        run.save(request.param)
    return request.param


def test_a_late_data_file_changes_nothing(run, previous):
    delayed = run.lose("put_from")
    with pytest.raises(UnavailableError):
        run.save(2)
    assert run.step() == previous
    run.save(3)
    delayed[0]()
    assert run.step() == 3


def test_a_late_commit_cannot_replace_a_newer_checkpoint(run, previous):
    delayed = run.lose("put_bytes")
    with pytest.raises(UnavailableError):
        run.save(2)
    assert run.step() == previous
    run.save(3)
    with pytest.raises(PreconditionError):
        delayed[0]()
    assert (run.step(), len(run.keys())) == (3, 2)


def test_a_late_commit_that_takes_effect_is_complete(run, previous):
    delayed = run.lose("put_bytes")
    with pytest.raises(UnavailableError):
        run.save(2)
    delayed[0]()
    assert run.step() == 2


@pytest.mark.parametrize("method", ["put_from", "list_objects", "put_bytes"])
def test_an_overtaken_save_fails(run, previous, method):
    run.intercept(method, lambda call: (run.save(3), call())[1])
    with pytest.raises(PreconditionError, match="another save"):
        run.save(2)
    assert run.step() == 3


def test_slow_cleanup_spares_a_newer_checkpoint(run, previous):
    run.intercept("put_bytes", lambda call: (call(), run.save(3)))
    run.save(2)
    assert (run.step(), len(run.keys())) == (3, 2)


def test_cleanup_spares_other_objects_and_may_fail(run):
    run.save(5, checkpoint_id=run.path + "/__nested")
    run.client.put_bytes(run.bucket, "run/__notes", b"mine")
    others = run.keys()
    run.save(1)
    run.lose("delete")
    with pytest.warns(RuntimeWarning, match="obsolete files remain"):
        run.save(2)
    assert run.step() == 2
    run.save(3)
    assert others < run.keys()
    assert len(run.keys() - others) == 2


def test_an_unknown_state_does_not_count_as_absent(run):
    run.lose("get_bytes")
    with pytest.raises(UnavailableError):
        run.step()


def test_cached_plans_do_not_overwrite_live_files(run):
    planner = dcp.DefaultSavePlanner(enable_plan_caching=True)
    run.save(1, planner=planner)
    run.lose("put_bytes")
    with pytest.raises(UnavailableError):
        run.save(2, planner=planner)
    assert run.step() == 1
    run.save(3, planner=planner)
    assert run.step() == 3


def test_overlapping_saves_can_share_a_writer(run):
    writer = StorageWriter(client=run.client)

    def save(step):
        path = f"{run.path}/{step}"
        dcp.async_save(state_at(step), storage_writer=writer, checkpoint_id=path).result()

    run.intercept("put_from", lambda call: (save(2), call()))
    save(1)
    assert (run.step("/1"), run.step("/2")) == (1, 2)


def test_refused_saves_write_nothing(run):
    run.save(1, overwrite=False)
    before = run.keys()
    with pytest.raises(PreconditionError, match="overwrite=True"):
        run.save(2, overwrite=False)
    with pytest.raises(ValueError, match="use_collectives=True"):
        run.save(2, use_collectives=False)
    assert (run.step(), run.keys()) == (1, before)


def test_overlapping_saves_can_share_cached_plans(run, monkeypatch):
    class Planner(dcp.DefaultSavePlanner):
        """PyTorch keeps one cache per class name."""

    def save(step):
        run.save(
            step, checkpoint_id=f"{run.path}/{step}", planner=Planner(enable_plan_caching=True)
        )

    def dumps_after_another_save(metadata):
        monkeypatch.undo()
        save(2)
        return pickle.dumps(metadata)

    monkeypatch.setattr(pickle, "dumps", dumps_after_another_save)
    save(1)
    assert (run.step("/1"), run.step("/2")) == (1, 2)


def test_a_writer_never_guesses_between_paths(run):
    writer = StorageWriter(run.path, run.client)
    dcp.save(state_at(1), storage_writer=writer, checkpoint_id=run.path + "/best")
    with pytest.raises(dcp.CheckpointException, match="checkpoint_id to every save"):
        dcp.save(state_at(2), storage_writer=writer)
    writer.reset(run.path + "/best")
    with pytest.raises(dcp.CheckpointException, match="checkpoint_id to every save"):
        dcp.async_save(state_at(3), storage_writer=writer).result()
    dcp.async_save(state_at(4), storage_writer=writer, checkpoint_id=run.path).result()
    with pytest.raises(dcp.CheckpointException, match="checkpoint_id to every save"):
        dcp.save(state_at(5), storage_writer=writer)
    assert (run.step("/best"), run.step()) == (1, 4)
