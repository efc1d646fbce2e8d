"""An HTTP proxy in front of a real node, through which tests change or lose messages."""

import http.client
import os
import ssl
import subprocess
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

RAIL = "mlx5_0"  # the client's rail that has the proxy's source address


@dataclass
class Answer:
    status: int
    headers: dict
    body: bytes


@dataclass
class Call:
    node: str
    method: str
    path: str
    headers: dict
    body: bytes

    @property
    def has_token(self):
        return "x-amz-rdma-token" in self.headers

    def forward(self):
        """Signs the call again, as it now is, and returns the node's answer."""
        keys = Credentials(os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
        request = AWSRequest(self.method, self.node + self.path, self.headers, self.body)
        S3SigV4Auth(keys, "s3", "us-east-1").add_auth(request)
        with closing(http.client.HTTPConnection(urlsplit(self.node).netloc)) as connection:
            connection.request(self.method, self.path, self.body or None, dict(request.headers))
            response = connection.getresponse()
            headers, body = {k.lower(): v for k, v in response.getheaders()}, response.read()
        if headers.pop("transfer-encoding", None):
            headers["content-length"] = str(len(body))
        return Answer(response.status, headers, body)


def as_other_store(call):
    """Answers like a store that knows neither tokens nor objstore's extensions."""
    call = replace(call)  # tests inspect the original
    call.headers = {
        k: v for k, v in call.headers.items() if "rdma" not in k and "objstore" not in k
    }
    call.path = call.path.replace("objstore-batch", "unknown")
    answer = call.forward()
    answer.headers = {k: v for k, v in answer.headers.items() if "objstore" not in k + v}
    return answer


@contextmanager
def proxy(node, handle, tls=None, probe=Call.forward, port_probe=Call.forward):
    """Yields a URL. `handle(call)` returns an Answer, or None to hang up.

    The requests with which a client identifies the node go to `probe` instead, and those that test
    its ports to `port_probe`.
    """

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def serve(self):
            headers = {k.lower(): v for k, v in self.headers.items() if k.lower() != "host"}
            body = self.rfile.read(int(headers.get("content-length", 0)))
            handler = probe if self.command == "OPTIONS" or self.path == "/-/live" else handle
            if self.path == "/-/rdma/probe":
                handler = port_probe
            answer = handler(Call(node, self.command, self.path, headers, body))
            if answer is None:
                self.close_connection = True
                return
            length = int(answer.headers.setdefault("content-length", str(len(answer.body))))
            self.send_response_only(answer.status)
            for name, value in answer.headers.items():
                self.send_header(name, value)
            with suppress(ConnectionError):
                self.end_headers()
                self.wfile.write(answer.body)
            self.close_connection |= self.command != "HEAD" and len(answer.body) < length

        do_GET = do_PUT = do_POST = do_HEAD = do_DELETE = do_OPTIONS = serve  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def self_signed(folder):
    """Returns the certificate's file, and a server's context for 127.0.0.1."""
    cert, key = folder / "cert.pem", folder / "key.pem"
    command = (
        "openssl req -x509 -newkey ed25519 -nodes -subj /CN=t -addext subjectAltName=IP:127.0.0.1"
    )
    subprocess.run(
        [*command.split(), "-out", cert, "-keyout", key], check=True, capture_output=True
    )
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(cert, key)
    return cert, tls


class Site:
    """Stands in for a node of `cluster`, which a test may change. It accepts every request.

    With "" it states no ID, as in release 0.6. With None it is down, and hangs up on probes.
    """

    def __init__(self, cluster, tls=None):
        self.cluster = cluster
        self._tls = tls
        self.probes = self.requests = 0
        self.may_answer = threading.Event()  # It is silent while this is cleared.
        self.may_answer.set()
        self._stack = ExitStack()

    def __enter__(self):
        self.url = self._stack.enter_context(proxy("", self._serve, self._tls, probe=self._probe))
        return self

    def __exit__(self, *_):
        self.may_answer.set()
        self._stack.close()

    def _probe(self, _):
        self.probes += 1
        self.may_answer.wait()
        stated = {"x-objstore-cluster": self.cluster} if self.cluster else {}
        return None if self.cluster is None else Answer(200, {"server": "objstore", **stated}, b"")

    def _serve(self, _):
        self.requests += 1
        return Answer(200, {"server": "objstore", "etag": '"e"'}, b"")
