"""Writes to a node of release 0.3."""

from older_store import check_writes


def test_a_released_node_gets_multipart_uploads_by_rdma(cluster, bucket):
    calls = check_writes(cluster.endpoints[0], bucket, require_rdma=True, verify_store=True)
    assert not any(call.body for call in calls if call.method == "PUT")
