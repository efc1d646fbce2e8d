"""The client's own writes to a real MinIO."""

import pytest

from objstore_rdma import FallbackWarning
from older_store import check_writes


@pytest.mark.parametrize("verify_store", [False, True])
def test_minio_gets_multipart_uploads(minio, verify_store):
    with pytest.warns(FallbackWarning, match="does not support RDMA"):
        calls = check_writes(minio, "bucket", verify_store=verify_store)
    assert any(call.has_token for call in calls) != verify_store
