"""Writes to a node of release 0.3."""

from objstore_rdma._probe import is_objstore
from older_store import check_writes


def test_a_released_node_gets_multipart_uploads_by_rdma(cluster, bucket):
    assert is_objstore(cluster.endpoints[0])
    calls = check_writes(cluster.endpoints[0], bucket, require_rdma=True, verify_store=True)
    assert not any(call.body for call in calls if call.method == "PUT")
