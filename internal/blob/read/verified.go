package read

import (
	"encoding/binary"
	"io"

	"github.com/cespare/xxhash/v2"

	"objstore/internal/hash/crc32c"
	"objstore/internal/oerr"
	"objstore/shard"
)

// verifiedBody checks a whole body against the digests in its blob's row.
//
// Block checksums show only that a drive returns what it was given. A download can accept that, but
// bytes that are to replace the blob must be those that were committed. So the body is cut into its
// data shards again, whichever shards it came from. Invariant: io.EOF follows only the right bytes.
type verifiedBody struct {
	src    *Source
	r      io.Reader
	off    int64
	shards []shardDigest
}

// Verified passes on r, which has the blob's whole body. A wrong body ends with a Corrupt error.
func (src *Source) Verified(r io.Reader) io.Reader {
	v := &verifiedBody{src: src, r: r, shards: make([]shardDigest, src.g.K)}
	for i := range v.shards {
		v.shards[i].table.Reset()
	}
	return v
}

func (v *verifiedBody) Read(p []byte) (int, error) {
	n, err := v.r.Read(p)
	if int64(n) > v.src.g.BodyLen-v.off {
		return 0, oerr.Errorf("blob.verify", oerr.Corrupt, "blob %s is longer than its row says", v.src.Blob.ID)
	}
	for piece := range v.src.g.Plan(v.off, int64(n)) {
		v.add(piece.Shard, p[:piece.Len])
		p = p[piece.Len:]
	}
	if v.off += int64(n); err != io.EOF {
		return n, err
	}
	if v.off < v.src.g.BodyLen {
		return n, io.ErrUnexpectedEOF
	}
	for i := range v.shards {
		v.add(i, make([]byte, v.src.g.ShardLen()-v.shards[i].off)) // the last stripe's padding
		if v.shards[i].table.Sum64() != v.src.Blob.Digests[i] {
			return n, oerr.Errorf("blob.verify", oerr.Corrupt, "blob %s: the bytes of shard %d are not those committed", v.src.Blob.ID, i)
		}
	}
	return n, io.EOF
}

// shardDigest is shard.Digest of a shard that arrives in pieces.
type shardDigest struct {
	off   int64
	crc   uint32 // of the unfinished block
	table xxhash.Digest
}

func (v *verifiedBody) add(index int, p []byte) {
	for d, length := &v.shards[index], v.src.g.ShardLen(); len(p) > 0; {
		within := int(d.off % shard.BlockSize)
		if within == 0 {
			d.crc = shard.Seed(v.src.Blob.ID, uint8(index), uint64(d.off/shard.BlockSize))
		}
		n := min(len(p), shard.BlockSize-within)
		d.crc, d.off, p = crc32c.Update(d.crc, p[:n]), d.off+int64(n), p[n:]
		if within+n == shard.BlockSize || d.off == length {
			var b [4]byte
			binary.LittleEndian.PutUint32(b[:], d.crc)
			_, _ = d.table.Write(b[:]) // it cannot fail
		}
	}
}

// SourceError says that a blob could not be copied because it could not be read.
type SourceError struct{ Err error }

func (e SourceError) Error() string { return e.Err.Error() }
func (e SourceError) Unwrap() error { return e.Err }
