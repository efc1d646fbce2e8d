"""fsspec's own conformance suite. The soak also runs it on plain s3fs, for comparison."""

import fsspec
import pytest
import s3fs
from fsspec.tests import abstract

pytestmark = pytest.mark.filterwarnings(
    "error::objstore_rdma.FallbackWarning", "ignore:Class-scoped fixture defined as instance method"
)


class Fixtures(abstract.AbstractFixtures):
    @pytest.fixture(params=["plugin", pytest.param("s3fs", marks=pytest.mark.soak)])
    def fs(self, request, monkeypatch):
        if request.param == "s3fs":
            return s3fs.S3FileSystem()
        monkeypatch.setenv("OBJSTORE_RDMA", "auto")
        fs = fsspec.filesystem("s3")
        assert type(fs).__module__.startswith("objstore_rdma.")
        return fs

    @pytest.fixture
    def fs_path(self, bucket):
        return bucket

    @pytest.fixture
    def supports_empty_directories(self):
        return False


# The glob cases are two thirds of the suite, and mostly test fsspec's expansion of paths.
class TestCopy(abstract.AbstractCopyTests, Fixtures):
    test_copy_glob_edge_cases = pytest.mark.soak(
        abstract.AbstractCopyTests.test_copy_glob_edge_cases
    )


class TestGet(abstract.AbstractGetTests, Fixtures):
    test_get_glob_edge_cases = pytest.mark.soak(abstract.AbstractGetTests.test_get_glob_edge_cases)


class TestPut(abstract.AbstractPutTests, Fixtures):
    test_put_glob_edge_cases = pytest.mark.soak(abstract.AbstractPutTests.test_put_glob_edge_cases)


class TestPipe(abstract.AbstractPipeTests, Fixtures):
    pass


# The test drops its exclusive file, so the finalizer closes that and finds the key taken.
@pytest.mark.filterwarnings("ignore:(?s).*FileExistsError:pytest.PytestUnraisableExceptionWarning")
@pytest.mark.xfail(raises=pytest.fail.Exception, reason="as in s3fs, mode x fails only at close")
class TestOpen(abstract.AbstractOpenTests, Fixtures):
    pass
