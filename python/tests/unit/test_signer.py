"""Our signatures are botocore's."""

import random
import time
from urllib.parse import quote

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import ReadOnlyCredentials

from objstore_rdma._net.http import Signer

NAMES = ["range", "x-amz-meta-a", "x-amz-meta-a-b", "x-amzn-trace-id", "expect", "content-type"]


def test_random_requests_get_the_same_headers():
    rng = random.Random(1)

    def text():
        return "".join(rng.choices("ab/ +%&=?~.ü\t", k=rng.randrange(6)))

    for _ in range(500):
        keys = ReadOnlyCredentials("access", text(), rng.choice([None, "", "token"]))
        names = rng.sample(["list", "list-type", "prefix", "uploads"], rng.randrange(4))
        query = "&".join(f"{name}={quote(text(), safe='')}" for name in names)
        target = quote(f"/bucket/{text()}") + (f"?{query}" if query else "")
        given = {"host": "n1:9000"} | {name: text() for name in rng.sample(NAMES, 3)}
        ours = dict(given)
        Signer(keys, "here").sign("GET", target, ours, "UNSIGNED-PAYLOAD")
        assert time.strptime(ours["x-amz-date"], "%Y%m%dT%H%M%SZ") <= time.gmtime()

        request = AWSRequest("GET", f"http://n1:9000{target}", given)
        request.context["timestamp"] = ours["x-amz-date"]
        auth = S3SigV4Auth(keys, "s3", "here")
        auth.payload = lambda _: "UNSIGNED-PAYLOAD"
        auth._modify_request_before_signing(request)
        signed = auth.string_to_sign(request, auth.canonical_request(request))
        auth._inject_signature_to_request(request, auth.signature(signed, request))
        assert ours == {name.lower(): value for name, value in request.headers.items()}
