"""The boto3 calls that the tests repeat."""

import io
from pathlib import Path

MIB = 1 << 20
# A new process begins with this. The first import stands in for the wheel's .pth file.
START = f"""\
import _objstore_hooks, sys
sys.path.append({str(Path(__file__).parent)!r})
import far_version"""


def round_trip(s3, bucket, data, **options):
    """Uploads and downloads the object "key", which moves twice its size."""
    s3.upload_fileobj(io.BytesIO(data), bucket, "key", **options)
    target = io.BytesIO()
    s3.download_fileobj(bucket, "key", target, **options)
    assert target.getvalue() == data


def get_range(s3, bucket, size=2 * MIB):
    """Returns the unread body with the first bytes of "key"."""
    return s3.get_object(Bucket=bucket, Key="key", Range=f"bytes=0-{size - 1}")["Body"]
