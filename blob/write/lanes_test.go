package write

import (
	"bytes"
	"reflect"
	"testing"

	"objstore/erasure"
	"objstore/internal/base/hash/crcmath"
	"objstore/internal/ident"
	"objstore/internal/test/testrand"
)

func TestLanesChangeNeitherShardsNorChecksums(t *testing.T) {
	data := testrand.Bytes(9<<20, 1)
	for _, p := range []erasure.Profile{{K: 1}, {K: 2, M: 2}, {K: 5, M: 3}, {K: 8, M: 4}} {
		for _, size := range []int{2 << 20, 3<<20 + 1, 9<<20 - 40_001} {
			body := data[:size]
			encode := func(origin Origin) (shards [][]byte, crcs [][]uint32) {
				u, sum := newUpload(t, p, body, 2), crcmath.NewCRC64NVME()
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
				if sum.Sum64() != sum.Update(0, body) {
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
