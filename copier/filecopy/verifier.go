package filecopy

import (
	"bytes"
	"context"
	"hash"
	"slices"

	"github.com/minio/minio-go/v7"
)

// verifier checks an object that passes by once. It uses the same evidence as compare does.
type verifier struct {
	object
	rangeCRCs [][]byte // if the object has a CRC, which needs no order

	parts   []object // otherwise, what remains to be hashed; the size of the first counts down
	hash    hash.Hash
	outcome verdict
}

// newCRCVerifier returns a verifier whose verdict is unknown unless the object has a CRC.
func newCRCVerifier(o object) *verifier {
	v := &verifier{object: o}
	if o.checksum.isCRC() {
		v.rangeCRCs = make([][]byte, pieces{o.size, rangeBytes}.count())
	}
	return v
}

// newVerifier needs an object that is not empty and comes from a HEAD.
func (r *run) newVerifier(ctx context.Context, o object) (*verifier, error) {
	v := newCRCVerifier(o)
	sum, isMD5 := o.md5()
	switch {
	case o.checksum.isCRC():
	case toVerify.accepts(o.checksum):
		v.parts = []object{o}
	case isMD5:
		v.parts = []object{{size: o.size, checksum: checksum{minio.ChecksumMD5, sum}}}
	default:
		parts, err := r.headParts(ctx, o, toVerify)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(parts, func(part object) bool { return !toVerify.accepts(part.checksum) }) {
			v.parts = parts
		}
	}
	if len(v.parts) > 0 {
		v.outcome = equal
	}
	return v, nil
}

// addRange may be called concurrently for different ranges.
func (v *verifier) addRange(i int, p []byte) {
	if v.rangeCRCs != nil {
		v.rangeCRCs[i] = sumOf(v.checksum.algorithm, p)
	}
}

func (v *verifier) addInOrder(p []byte) {
	for len(p) > 0 && len(v.parts) > 0 {
		part := &v.parts[0]
		if v.hash == nil {
			v.hash = part.checksum.algorithm.Hasher()
		}
		n := min(int64(len(p)), part.size)
		v.hash.Write(p[:n])
		p = p[n:]
		part.size -= n
		if part.size > 0 {
			return
		}
		if !bytes.Equal(v.hash.Sum(nil), part.checksum.value) {
			v.outcome = different
		}
		v.parts, v.hash = v.parts[1:], nil
	}
}

// verdict is called after the last range.
func (v *verifier) verdict() verdict {
	if v.rangeCRCs != nil {
		return verdictOf(joinCRCs(v.checksum.algorithm, pieces{v.size, rangeBytes}, v.rangeCRCs), v.checksum.value)
	}
	return v.outcome
}
