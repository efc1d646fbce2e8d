"""Uploads ./source, downloads it to ./downloaded, changes some objects and prints a presigned URL for one key."""

import sys
from pathlib import Path

import fsspec

endpoint, bucket, key = sys.argv[1:]
s3 = fsspec.filesystem("s3", endpoint_url=endpoint)
root = f"{bucket}/tree"

s3.mkdir(bucket)
s3.put("source", root, recursive=True)
s3.get(root, "downloaded", recursive=True)
assert s3.glob(f"{root}/a*") == [f"{root}/a b", f"{root}/a+b"]

with s3.open(f"{root}/large") as file:
    file.seek(-1000, 2)
    assert file.read() == Path("source/large").read_bytes()[-1000:]
with s3.open(f"{root}/large", "ab") as file:  # uses UploadPartCopy
    file.write(b"appended")
s3.mv(f"{root}/a b", f"{root}/moved")
s3.rm(f"{root}/empty")

print(s3.url(f"{root}/{key}"))
