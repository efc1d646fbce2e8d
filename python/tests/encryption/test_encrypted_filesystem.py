"""The fsspec plug-in keeps s3fs's encryption and TLS settings."""

import os

import pytest

from objstore_rdma import RDMAUnavailableError
from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem

CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": bytes(range(32))}


@pytest.mark.parametrize(
    "options",
    [
        {"ServerSideEncryption": "AES256"},
        {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "tenant"},
        CUSTOMER,
    ],
)
def test_writes_are_encrypted_as_asked(cluster, monkeypatch, options):
    bundle, key, data = os.environ["AWS_CA_BUNDLE"], os.urandom(8).hex(), os.urandom(5 << 20)
    monkeypatch.delenv("AWS_CA_BUNDLE")
    monkeypatch.setenv("OBJSTORE_RDMA", "require")
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", ",".join(cluster.endpoints[:-1]))
    fs = ObjstoreFileSystem(client_kwargs={"verify": bundle}, s3_additional_kwargs=options)
    path, access = f"bucket/{key}", CUSTOMER if options is CUSTOMER else {}
    for write in (lambda: fs.pipe(path, data), lambda: fs.open(path, "ab").close()):
        write()
        head = cluster.s3.head_object(Bucket="bucket", Key=key, **access)
        assert all(head[name] == options[name] for name in options.keys() - {"SSECustomerKey"})
        assert fs.cat(path) == fs.open(path).read() == data


def test_unverified_tls_is_not_for_rdma(cluster, monkeypatch):
    monkeypatch.setenv("OBJSTORE_RDMA", "require")
    with pytest.raises(RDMAUnavailableError, match="verify=False"):
        ObjstoreFileSystem(client_kwargs={"verify": False}).cat("bucket/key")
