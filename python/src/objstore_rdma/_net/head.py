"""The start line and the headers of HTTP/1.1 messages (RFC 9112).

http.client writes headers one by one, and reads them with the parser for e-mail. That takes a
third of a request's time, so only the framing of a response's body is left to it.
"""

from __future__ import annotations

import http.client
import re
from collections.abc import Mapping
from http import HTTPStatus

_MAX_HEAD_BYTES = 256 << 10  # This includes interim responses.
_STATUS_LINE = re.compile(r"HTTP/1\.([0-9]) +([1-9][0-9][0-9])(?: +(.*))?")
_WITHOUT_BODY = (HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED)
_MAX_LENGTH_DIGITS = 19


def encode_head(method: str, target: str, headers: Mapping[str, str]) -> bytes:
    """Return a request up to its body. The target is already escaped."""
    lines = [f"{method} {target} HTTP/1.1", *map(": ".join, headers.items()), "", ""]
    head = "\r\n".join(lines)
    if not head.count("\r") == head.count("\n") == len(lines) - 1:
        raise ValueError("a header contains a line break; check the keys and the region")
    return head.encode("latin-1")


class RawResponse(http.client.HTTPResponse):
    """A response that has `lines` and `fields` instead of `headers`."""

    lines: list[tuple[str, str]]  # They keep their case and repetitions.
    fields: dict[str, str]  # The names are in lower case, and the last repetition wins.
    _room = _MAX_HEAD_BYTES

    def read_head(self, method: str) -> None:
        """Read up to the body of the final response, or raise HTTPException."""
        self.status = HTTPStatus.CONTINUE
        while self.status < HTTPStatus.OK:
            first = self._read_line()
            if not (start := _STATUS_LINE.fullmatch(first)):
                raise http.client.BadStatusLine(first[:100])
            minor, self.status, self.reason = start[1], int(start[2]), start[3] or ""
            self.lines = self._read_headers()
        self.fields = {name.lower(): value for name, value in self.lines}
        self._frame_body(method)
        connection = self.fields.get("connection", "").lower()
        self.will_close = (
            "close" in connection
            or (minor == "0" and "keep-alive" not in connection)
            or (self.length is None and not self.chunked)
        )

    def _read_line(self) -> str:
        line = self.fp.readline(self._room)
        self._room -= len(line)
        if line[-1:] != b"\n":
            if self._room:
                raise http.client.RemoteDisconnected("the connection closed without a response")
            raise http.client.HTTPException(f"the headers exceed {_MAX_HEAD_BYTES} bytes")
        return line.decode("latin-1").rstrip(" \t\r\n")

    def _read_headers(self) -> list[tuple[str, str]]:
        lines: list[tuple[str, str]] = []
        while line := self._read_line():
            name, colon, value = line.partition(":")
            if line[0] in " \t" and lines:  # It continues the last value.
                name, value = lines.pop()
                value += " " + line.lstrip(" \t")
            elif not colon:
                raise http.client.HTTPException("a header has no colon")
            lines.append((name, value.lstrip(" \t")))
        return lines

    def _frame_body(self, method: str) -> None:
        self.chunked, self.chunk_left, self.length = False, None, None
        if method == "HEAD" or self.status in _WITHOUT_BODY:
            self.length = 0
        elif self.fields.get("transfer-encoding", "").lower() == "chunked":
            self.chunked = True
        elif (text := self.fields.get("content-length")) is not None:
            if not (text.isascii() and text.isdigit() and len(text) <= _MAX_LENGTH_DIGITS):
                raise http.client.HTTPException(f"the Content-Length is {text[:100]!r}")
            self.length = int(text)
