"""The boto3 calls that the tests repeat."""

import io

MIB = 1 << 20


def round_trip(s3, bucket, data, **options):
    """Uploads and downloads the object "key", which moves twice its size."""
    s3.upload_fileobj(io.BytesIO(data), bucket, "key", **options)
    target = io.BytesIO()
    s3.download_fileobj(bucket, "key", target, **options)
    assert target.getvalue() == data


def get_range(s3, bucket, size=2 * MIB):
    """Returns the unread body with the first bytes of "key"."""
    return s3.get_object(Bucket=bucket, Key="key", Range=f"bytes=0-{size - 1}")["Body"]
