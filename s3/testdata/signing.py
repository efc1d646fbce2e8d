"""Signs requests with the real boto3. Usage: signing.py SCENARIO PORT. See signers_test.go."""

import http.client
import sys
from pathlib import Path
from urllib.parse import urlsplit

import boto3
from botocore.config import Config

PORT = int(sys.argv[2])
ENDPOINT = f"http://127.0.0.1:{PORT}"
OBJECT = {"Bucket": "bucket", "Key": "dir/a b+(ü)&?.txt"}


def fetch(method: str, url: str, body: bytes = b"", content_type: str = "", refused: bool = False) -> http.client.HTTPResponse:
    """Sends a V2 URL to the test server, whatever host it names."""
    assert "AWSAccessKeyId=" in url, url
    parts = urlsplit(url)
    headers = {"Host": parts.netloc, "Connection": "close"}
    if content_type:
        headers["Content-Type"] = content_type
    connection = http.client.HTTPConnection("127.0.0.1", PORT)
    connection.request(method, f"{parts.path}?{parts.query}", body, headers)
    response = connection.getresponse()
    assert response.status == 403 if refused else response.status < 300, (url, response.read())
    return response


def presigned() -> None:
    for style in ("path", "virtual"):
        client = boto3.client("s3", endpoint_url="http://s3.test", config=Config(s3={"addressing_style": style}))
        url = client.generate_presigned_url
        put = url("put_object", {**OBJECT, "ContentType": "text/csv", "Metadata": {"Town": "a  b"}, "ACL": "private"})
        for content_type in ("text/csv", ""):
            fetch("PUT", put, b"data", content_type)
            got = fetch("GET", url("get_object", OBJECT))
            assert (got.read(), got.headers["Content-Type"], got.headers["x-amz-meta-town"]) == (b"data", "text/csv", "a  b")
        disposition = 'attachment; filename="R&D 1+1.txt"'
        got = fetch("GET", url("get_object", {**OBJECT, "ResponseContentDisposition": disposition, "ResponseContentType": "a/b"}))
        assert got.headers["Content-Disposition"] == disposition
        for listing in ("list_objects", "list_objects_v2", "list_object_versions"):
            assert b"s3v4" in fetch("GET", url(listing, {"Bucket": "bucket", "Prefix": "dir/"}), refused=True).read()
        assert b"<ObjectSize>4<" in fetch("GET", url("get_object_attributes", {**OBJECT, "ObjectAttributes": ["ObjectSize"]})).read()
        created = fetch("POST", url("create_multipart_upload", OBJECT)).read().decode()
        upload = {**OBJECT, "UploadId": created.split("<UploadId>")[1].split("<")[0]}
        fetch("PUT", url("upload_part", {**upload, "PartNumber": 1}), b"part")
        assert b"<Size>4<" in fetch("GET", url("list_parts", upload)).read()
        fetch("DELETE", url("delete_object", OBJECT))


def header() -> None:
    client = boto3.client("s3", endpoint_url=ENDPOINT, config=Config(signature_version="s3"))
    client.create_bucket(Bucket="second")
    assert len(client.list_buckets()["Buckets"]) == 2
    client.put_object(**OBJECT, Body=b"data", Metadata={"a": "1", "a-b": "2"})
    client.copy_object(Bucket="second", Key="copy", CopySource=OBJECT)
    assert client.get_object(Bucket="second", Key="copy")["Body"].read() == b"data"
    client.delete_objects(Bucket="second", Delete={"Objects": [{"Key": "copy"}]})
    assert client.list_objects_v2(Bucket="second")["KeyCount"] == 0


def wrong_region() -> None:
    # A client remembers the bucket's region, so each call gets a new one.
    clients = [boto3.client("s3", endpoint_url=ENDPOINT, region_name="eu-west-1") for _ in range(4)]
    clients[0].put_object(**OBJECT, Body=b"data")
    clients[1].head_bucket(Bucket="bucket")
    assert clients[2].head_object(**OBJECT)["ContentLength"] == 4
    clients[3].download_file(**OBJECT, Filename="download")
    assert Path("download").read_bytes() == b"data"


{"presigned": presigned, "header": header, "wrong_region": wrong_region}[sys.argv[1]]()
