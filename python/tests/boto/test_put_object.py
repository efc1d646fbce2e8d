"""The bodies of a program's own put_object and upload_part."""

import io
import tracemalloc
from unittest import mock

import pytest
from botocore.config import Config
from botocore.exceptions import UnseekableStreamError
from calls import MIB

from objstore_rdma._boto3 import buffers, operations, upload_body
from objstore_rdma.errors import UnavailableError

each_scheme = pytest.mark.parametrize(
    "scheme", ["http", pytest.param("https", marks=pytest.mark.https)]
)


class Custom(io.BytesIO):
    """It is read through `read`, as any class of the program's."""


@pytest.fixture(params=["memory", "file", "custom"])
def file(request, tmp_path, data):
    (tmp_path / "file").write_bytes(content := data[: 2 * MIB])
    with open(tmp_path / "file", "rb") as real:
        yield {"memory": io.BytesIO(content), "file": real, "custom": Custom(content)}[
            request.param
        ]


@pytest.fixture
def read(cluster, bucket):
    def read():
        return cluster.s3.get_object(Bucket=bucket, Key="key")["Body"].read()

    return read


@each_scheme
def test_a_file_is_sent_from_its_position(
    connect, bucket, data, file, moving, read, monkeypatch, scheme
):
    monkeypatch.setattr(upload_body, "HAS_CRT", False)
    file.seek(4)
    with moving(rdma=2 * MIB - 4):
        connect().put_object(Bucket=bucket, Key="key", Body=file)
    assert (read(), file.tell()) == (data[4 : 2 * MIB], 2 * MIB)


def test_with_the_crt_botocore_decides_where_a_file_begins(monkeypatch, file):
    monkeypatch.setattr(upload_body, "HAS_CRT", True)
    assert upload_body.ProgramBody({"body": file, "headers": {}}).size == 2 * MIB
    file.seek(4)
    with pytest.raises(upload_body.DeclinedError):
        upload_body.ProgramBody({"body": file, "headers": {}})


@each_scheme
@pytest.mark.parametrize("kind", [bytes, bytearray])
def test_parts_use_rdma(connect, bucket, data, moving, read, kind, scheme):
    s3, names = connect(), {"Bucket": bucket, "Key": "key"}
    names["UploadId"] = s3.create_multipart_upload(**names)["UploadId"]
    with moving(rdma=len(data)):
        etag = s3.upload_part(**names, PartNumber=1, Body=(body := kind(data)))["ETag"]
    s3.complete_multipart_upload(
        **names, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]}
    )
    assert read() == data
    body += b"nothing keeps it from growing"


def test_bytes_are_not_copied_and_need_no_buffer(connect, bucket, data, moving, monkeypatch):
    s3 = connect()
    monkeypatch.setattr(buffers.FOR_TRANSFERS, "limit", 0)
    s3.put_object(Bucket=bucket, Key="key", Body=data)
    tracemalloc.start()
    try:
        with moving(rdma=len(data)):
            s3.put_object(Bucket=bucket, Key="key", Body=data)
        assert tracemalloc.get_traced_memory()[1] < len(data) / 2
    finally:
        tracemalloc.stop()


@each_scheme
def test_after_a_failure_botocore_sends_the_same_bytes(connect, bucket, data, file, read, scheme):
    with mock.patch.object(operations, "_carry", side_effect=UnavailableError) as carry:
        connect().put_object(Bucket=bucket, Key="key", Body=file)
    assert (carry.call_count, read(), file.tell()) == (1, data[: 2 * MIB], 2 * MIB)


def test_a_body_that_cannot_go_back_is_never_stored_in_part(cluster, connect, bucket, data):
    body = Custom(data)

    def fail(*_):
        body.seek = lambda *_: body.tell()
        raise UnavailableError

    with mock.patch.object(operations, "_carry", fail), pytest.raises(UnseekableStreamError):
        connect().put_object(Bucket=bucket, Key="key", Body=body)
    assert "Contents" not in cluster.s3.list_objects_v2(Bucket=bucket)


def test_a_body_that_cannot_seek_stays_with_botocore(connect, bucket, stored, moving):
    body = Custom(stored)
    body.seekable = lambda: False
    with moving(call=len(stored)):
        connect().put_object(Bucket=bucket, Key="key", Body=body)


@pytest.mark.parametrize(("shorter", "by_rdma"), [(0, True), (1, False)])
def test_a_stated_length_must_be_the_bodys(connect, bucket, stored, shorter, by_rdma):
    s3 = connect(config=Config(retries={"max_attempts": 0}))
    with (
        mock.patch.object(operations, "put", side_effect=KeyError) as put,
        mock.patch.object(s3._endpoint, "make_request", side_effect=EOFError),
        pytest.raises(EOFError),
    ):
        s3.put_object(Bucket=bucket, Key="key", Body=stored, ContentLength=len(stored) - shorter)
    assert put.called == by_rdma


@pytest.mark.parametrize("size", [2 * MIB - 1, 2 * MIB + 1])
@pytest.mark.parametrize("buffering", [0, -1])
def test_a_file_that_changes_its_length_is_not_sent(tmp_path, size, buffering):
    (tmp_path / "file").write_bytes(bytes(2 * MIB))
    with open(tmp_path / "file", "rb", buffering) as file:
        body = upload_body.ProgramBody({"body": file, "headers": {}})
        (tmp_path / "file").write_bytes(bytes(size))
        with pytest.raises(upload_body.DeclinedError):
            body.read_into(memoryview(bytearray(body.size)))


def test_a_replaced_read_is_called(connect, bucket, file, read, moving):
    original = file.read
    file.read = lambda size=-1: bytes(len(original(size)))
    with moving(rdma=2 * MIB):
        connect().put_object(Bucket=bucket, Key="key", Body=file)
    assert read() == bytes(2 * MIB)


def test_an_interrupt_leaves_a_bytearray_free(connect, bucket):
    body = bytearray(MIB)
    with (
        mock.patch.object(operations, "_carry", side_effect=KeyboardInterrupt),
        pytest.raises(KeyboardInterrupt) as raised,
    ):
        connect().put_object(Bucket=bucket, Key="key", Body=body)
    body.clear()
    assert raised.tb


def test_a_text_file_is_not_sent():
    body = upload_body.ProgramBody({"body": io.StringIO("text"), "headers": {}})
    with pytest.raises(upload_body.DeclinedError):
        body.read_into(memoryview(bytearray(body.size)))


def test_a_body_has_a_bound(connect, bucket, data, moving, monkeypatch, caplog):
    monkeypatch.setattr(upload_body, "MAX_PART_BYTES", 2 * MIB)
    s3 = connect()
    with moving(buffers=2 * MIB + 1, rdma=2 * MIB):
        s3.put_object(Bucket=bucket, Key="key", Body=data[: 2 * MIB + 1])
        s3.put_object(Bucket=bucket, Key="key", Body=data[: 2 * MIB])
    assert "use upload_fileobj" in caplog.text
