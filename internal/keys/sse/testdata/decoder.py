"""A second decoder of encrypted bodies and wrapped keys, with its tests.

It shows that docs/formats/encryption.md and keys.md suffice to read the data. Change it only from
those pages, never from the Go code.
"""

import hashlib
import json
import re
import unittest
from base64 import b64decode
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF, HKDFExpand

HERE = Path(__file__).resolve().parent
SEGMENT, TAG, NONCE = 16368, 16, 12
STORED_SEGMENT = SEGMENT + TAG


def expand(key: bytes, info: bytes) -> bytes:
    return HKDFExpand(SHA256(), 32, info).derive(key)


def decrypt_value(key: bytes, stored: bytes) -> bytes:
    return AESGCM(key).decrypt(stored[:NONCE], stored[NONCE:], None)


def unwrap(line: str, name: str, wrapped: str) -> bytes:
    """Return a bucket key, given a line of the key file and the master key's name."""
    version, _, value = wrapped.rpartition(":")
    if version != "file:" + hashlib.sha256(line.lower().encode()).hexdigest()[:16]:
        raise ValueError("another line wrapped this key")
    info = f"objstore master key {name}".encode()
    master = HKDF(SHA256(), 32, None, info).derive(bytes.fromhex(line))
    return decrypt_value(master, b64decode(value))


@dataclass(frozen=True)
class Part:
    secret: bytes
    salt: bytes
    part_salt: bytes
    stored: bytes
    context: bytes
    size: int

    def key(self, label: bytes, part_salt: bytes = b"") -> bytes:
        return expand(self.secret, label + self.salt + part_salt + self.context)

    def segments(self) -> Iterator[bytes]:
        """Yield the plaintext of each segment after verifying it."""
        count = (self.size + SEGMENT - 1) // SEGMENT
        if len(self.stored) != self.size + count * TAG:
            raise ValueError("the stored length does not fit the size")
        cipher = AESGCM(self.key(b"body", self.part_salt))
        for n in range(count):
            nonce = bytes(3) + n.to_bytes(8, "big") + bytes([n == count - 1])
            start = n * STORED_SEGMENT
            yield cipher.decrypt(nonce, self.stored[start : start + STORED_SEGMENT], None)


class DecoderTest(unittest.TestCase):
    def setUp(self) -> None:
        self.vectors = json.loads((HERE / "vectors.json").read_text())["vectors"]
        self.parts = {
            v["name"]: Part(
                **{name: b64decode(v[name]) for name in ("secret", "salt", "part_salt", "stored")},
                context=v["context"].encode(),
                size=v["size"],
            )
            for v in self.vectors
        }
        self.long = self.parts["three segments"]

    def assert_rejected(self, part: Part, segment: int) -> None:
        segments = part.segments()
        for _ in range(segment):
            next(segments)
        self.assertRaises(InvalidTag, next, segments)

    def test_every_vector_decodes(self) -> None:
        for v in self.vectors:
            with self.subTest(v["name"]):
                part, want = self.parts[v["name"]], bytes(i % 251 for i in range(v["size"]))
                self.assertEqual(b"".join(part.segments()), want)
                checksum = decrypt_value(part.key(b"checksums"), b64decode(v["stored_checksum"]))
                self.assertEqual(checksum, hashlib.sha256(want).digest())
                self.assertEqual(part.key(b"verifier")[:16], b64decode(v["customer_key_id"]))
                self.assertEqual(expand(part.secret, b"id")[:16], b64decode(v["bucket_key_id"]))

    def test_a_changed_segment_is_rejected(self) -> None:
        for at in (0, SEGMENT - 1, SEGMENT, STORED_SEGMENT, len(self.long.stored) - 1):
            stored = bytearray(self.long.stored)
            stored[at] ^= 1
            self.assert_rejected(replace(self.long, stored=bytes(stored)), at // STORED_SEGMENT)

    def test_swapped_segments_are_rejected(self) -> None:
        stored, n = self.long.stored, STORED_SEGMENT
        swapped = stored[n : 2 * n] + stored[:n] + stored[2 * n :]
        self.assert_rejected(replace(self.long, stored=swapped), 0)

    def test_a_cut_body_is_rejected_even_with_a_matching_size(self) -> None:
        for count in (1, 2):
            cut = replace(self.long, stored=self.long.stored[: count * STORED_SEGMENT])
            self.assertRaises(ValueError, next, cut.segments())
            self.assert_rejected(replace(cut, size=count * SEGMENT), count - 1)

    def test_segments_of_another_part_or_object_are_rejected(self) -> None:
        self.assert_rejected(replace(self.long, part_salt=bytes(16)), 0)
        self.assert_rejected(replace(self.long, salt=bytes(16)), 0)
        self.assert_rejected(replace(self.long, context=b"{}"), 0)

    def test_the_documented_key_unwraps(self) -> None:
        page = (HERE.parents[3] / "docs/formats/keys.md").read_text(encoding="utf-8")
        [wrapped] = re.findall(r"^file:\S+$", page, re.MULTILINE)
        self.assertEqual(unwrap("1" * 64, "default", wrapped), b"\x22" * 32)
        self.assertRaises(InvalidTag, unwrap, "1" * 64, "other", wrapped)
        self.assertRaises(ValueError, unwrap, "2" * 64, "default", wrapped)


if __name__ == "__main__":
    unittest.main()
