"""fsspec's own conformance suite. It also runs on plain s3fs, for comparison."""

import fsspec
import pytest
import s3fs
from fsspec.tests import abstract

pytestmark = pytest.mark.filterwarnings(
    "error::objstore_rdma.FallbackWarning", "ignore:Class-scoped fixture defined as instance method"
)


class Fixtures(abstract.AbstractFixtures):
    @pytest.fixture(params=["plugin", "s3fs"])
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


class TestCopy(abstract.AbstractCopyTests, Fixtures):
    pass


class TestGet(abstract.AbstractGetTests, Fixtures):
    pass


class TestPut(abstract.AbstractPutTests, Fixtures):
    pass


class TestPipe(abstract.AbstractPipeTests, Fixtures):
    pass


# The test drops its exclusive file, so the finalizer closes that and finds the key taken.
@pytest.mark.filterwarnings("ignore:(?s).*FileExistsError:pytest.PytestUnraisableExceptionWarning")
@pytest.mark.xfail(raises=pytest.fail.Exception, reason="as in s3fs, mode x fails only at close")
class TestOpen(abstract.AbstractOpenTests, Fixtures):
    pass
