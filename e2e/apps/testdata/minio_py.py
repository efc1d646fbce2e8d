"""Sends the requests in which minio-py differs from the AWS SDKs. It leaves one object, "kept"."""

import io
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta

from minio import Minio, MinioAdmin
from minio.commonconfig import GOVERNANCE, SnowballObject
from minio.credentials import EnvAWSProvider
from minio.error import MinioAdminException, S3Error
from minio.retention import Retention
from minio.versioningconfig import VersioningConfig

endpoint, bucket = sys.argv[1:]
host = endpoint.removeprefix("http://")
client = Minio(host, credentials=EnvAWSProvider(), secure=False)


def refusal(call: Callable[[], object]) -> str:
    try:
        call()
    except (S3Error, MinioAdminException) as error:
        return str(error)
    raise AssertionError("the call succeeded")


client.make_bucket(bucket, object_lock=True)
client.set_bucket_versioning(bucket, VersioningConfig("Enabled", mfa_delete="Disabled"))
assert client.get_bucket_encryption(bucket) is None
assert client.get_bucket_replication(bucket) is None
assert not client.get_bucket_notification(bucket).queue_config_list
client.delete_bucket_encryption(bucket)
client.delete_bucket_replication(bucket)
client.delete_bucket_notification(bucket)

retention = Retention(GOVERNANCE, datetime.now(UTC) + timedelta(days=1))
client.put_object(bucket, "kept", io.BytesIO(b"data"), 4, retention=retention, metadata={"a": "b"})
assert client.get_object_retention(bucket, "kept").mode == GOVERNANCE
assert [o.metadata["X-Amz-Meta-A"] for o in client.list_objects(bucket, include_user_meta=True)] == ["b"]

files = [SnowballObject("snow/a", data=io.BytesIO(b"a"), length=1)]
assert "NotImplemented" in refusal(lambda: client.upload_snowball_objects(bucket, files))
admin = MinioAdmin(endpoint=host, credentials=EnvAWSProvider(), secure=False)
assert "objstore admin" in refusal(lambda: admin.user_remove("dana"))
