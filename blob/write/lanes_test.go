package write

import (
	"bytes"
	"hash"
	"reflect"
	"testing"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/test/testrand"
)

// rollingSum depends on the order of its bytes as a CRC does, but is simpler to combine.
type rollingSum struct {
	hash.Hash
	sum uint64
}

const rollingBase = 1099511628211

func (*rollingSum) Update(sum uint64, p []byte) uint64 {
	for _, b := range p {
		sum = sum*rollingBase + uint64(b)
	}
	return sum
}

func (r *rollingSum) Write(p []byte) (int, error) {
	r.sum = r.Update(r.sum, p)
	return len(p), nil
}

func (r *rollingSum) Combine(sum uint64, n int64) {
	for power := uint64(rollingBase); n > 0; n, power = n/2, power*power {
		if n%2 == 1 {
			r.sum *= power
		}
	}
	r.sum += sum
}

func TestLanesChangeNeitherShardsNorChecksums(t *testing.T) {
	data := testrand.Bytes(9<<20, 1)
	for _, p := range []erasure.Profile{{K: 1}, {K: 2, M: 2}, {K: 5, M: 3}, {K: 8, M: 4}} {
		for _, size := range []int{2 << 20, 3<<20 + 1, 9<<20 - 40_001} {
			body := data[:size]
			encode := func(origin Origin) (shards [][]byte, crcs [][]uint32) {
				u, sum := newUpload(t, p, body, 2), &rollingSum{}
				u.req.Origin = origin
				codec, err := erasure.NewCodec(p)
				if err != nil {
					t.Fatal(err)
				}
				for num := range u.slabCount() {
					s, err := u.nextSlab(t.Context(), num, func() {})
					if err == nil {
						err = s.encode(codec, ident.ID{1}, sum)
					}
					if err != nil || s.hasLanes != (origin == FromAdapter) {
						t.Fatalf("%s, %d bytes: %v, or lanes for the wrong origin", p, size, err)
					}
					for i := range p.N() {
						shards, crcs = append(shards, bytes.Clone(s.region(i))), append(crcs, s.crcs[i])
					}
					s.release()
				}
				if sum.sum != sum.Update(0, body) {
					t.Errorf("%s, %d bytes, origin %d: wrong sum of the body", p, size, origin)
				}
				return shards, crcs
			}
			wantShards, wantCRCs := encode(FromClient)
			if shards, crcs := encode(FromAdapter); !reflect.DeepEqual(shards, wantShards) || !reflect.DeepEqual(crcs, wantCRCs) {
				t.Errorf("%s, %d bytes: lanes changed the shards or their checksums", p, size)
			}
		}
	}
}
