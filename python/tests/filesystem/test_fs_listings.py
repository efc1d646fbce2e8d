"""A cached listing saves requests for the files that it has, and hides no other file."""

import pytest

QUESTIONS = {
    "exists": lambda fs, folder, new: fs.exists(new),
    "isfile": lambda fs, folder, new: fs.isfile(new),
    "info": lambda fs, folder, new: fs.info(new)["size"] == 3,
    "isdir": lambda fs, folder, new: fs.isdir(fs._parent(new)),
    "ls": lambda fs, folder, new: new in fs.ls(fs._parent(new)),
    "ls of the file": lambda fs, folder, new: fs.ls(new) != [],
    "walk": lambda fs, folder, new: any("last" in names for _, _, names in fs.walk(folder)),
    "find": lambda fs, folder, new: new in fs.find(folder, maxdepth=2),
    "glob": lambda fs, folder, new: new in fs.glob(fs._parent(new) + "/*"),
}


@pytest.mark.parametrize("name", ["last", "new/last"])
def test_a_listing_hides_no_file_that_another_client_writes(fs, plain, path, name):
    for number, (question, ask) in enumerate(QUESTIONS.items()):
        folder = f"{path}/{number}"
        plain.pipe(f"{folder}/first", b"old")
        fs.ls(folder)
        plain.pipe(f"{folder}/{name}", b"new")
        assert ask(fs, folder, f"{folder}/{name}"), question


def test_a_glob_hides_no_file_that_it_does_not_match(fs, path):
    fs.pipe({f"{path}/epoch=1.ckpt": b"1", f"{path}/last.ckpt": b"2"})
    assert len(fs.glob(f"{path}/epoch*.ckpt")) == 1
    assert fs.isfile(f"{path}/last.ckpt")
    assert len(fs.ls(path)) == 2


def test_a_listed_folder_hides_no_file_of_its_name(fs, plain, path):
    plain.pipe(f"{path}/inner", b"old")
    fs.ls(path)
    fs.ls(fs._parent(path))
    plain.pipe(path, b"new")
    assert fs.isfile(path)


def test_a_listing_hides_no_folder_from_find(fs, plain, path):
    plain.pipe(f"{path}/outer/inner/file", b"")
    fs.ls(f"{path}/outer")
    assert fs.find(path, withdirs=True) == plain.find(path, withdirs=True)


def test_a_listing_hides_no_new_bucket(fs, cluster, bucket):
    fs.ls("")
    cluster.s3.create_bucket(Bucket=f"{bucket}-new")
    assert f"{bucket}-new" in fs.ls("")


def test_a_new_listing_forgets_deleted_files(fs, plain, path):
    plain.pipe(f"{path}/file", b"old")
    fs.ls(path)
    plain.rm(f"{path}/file")
    with pytest.raises(FileNotFoundError):
        fs.ls(path)
    assert not fs.exists(f"{path}/file")


def test_questions_about_a_listed_file_cost_no_request(recorded, plain, path):
    fs, calls = recorded
    plain.pipe({path: b"data", f"{path}s/inner": b""})
    fs.ls(fs._parent(path))
    calls.clear()
    assert (fs.exists(path), fs.isfile(path), fs.size(path)) == (True, True, 4)
    assert (fs.isdir(path), fs.isdir(f"{path}s")) == (False, True)
    assert not calls


def test_each_glob_lists_its_folder_once(recorded, plain, path):
    fs, calls = recorded
    for count in (1, 2):
        plain.pipe(f"{path}/{count}", b"")
        assert len(fs.glob(f"{path}/*")) == len(calls) == count
