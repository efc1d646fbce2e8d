package read

import (
	"io"

	"objstore/blob"
	"objstore/internal/oerr"
)

// verifiedBody checks a whole body against the digests in its blob's row.
//
// Block checksums do not cover decoding, or the memory of this node. A download can accept that, but
// bytes that are to replace the blob must be those that were committed. So the body is cut into its
// data shards again, whichever shards it came from. Invariant: io.EOF follows only the right bytes.
type verifiedBody struct {
	src    *Source
	r      io.Reader
	off    int64
	shards *blob.Digester
}

// Verified passes on r, which has the blob's whole body. A wrong body ends with a Corrupt error.
func (src *Source) Verified(r io.Reader) io.Reader {
	return &verifiedBody{src: src, r: r, shards: blob.NewDigester(src.Blob.ID, src.g)}
}

func (v *verifiedBody) Read(p []byte) (int, error) {
	n, err := v.r.Read(p)
	if int64(n) > v.src.g.BodyLen-v.off {
		return 0, oerr.Errorf("blob.verify", oerr.Corrupt, "blob %s is longer than its row says", v.src.Blob.ID)
	}
	v.shards.AddBody(v.off, p[:n])
	v.off += int64(n)
	if err != io.EOF {
		return n, err
	}
	if v.off < v.src.g.BodyLen {
		return n, io.ErrUnexpectedEOF
	}
	for i, sum := range v.shards.Sums(int(v.src.g.K)) {
		if sum != v.src.Blob.Digests[i] {
			return n, oerr.Errorf("blob.verify", oerr.Corrupt, "blob %s: the bytes of shard %d are not those committed", v.src.Blob.ID, i)
		}
	}
	return n, io.EOF
}

// SourceError says that a blob could not be copied because it could not be read.
type SourceError struct{ Err error }

func (e SourceError) Error() string { return e.Err.Error() }
func (e SourceError) Unwrap() error { return e.Err }
