package devcluster

import (
	"strings"
	"testing"

	settings "objstore/internal/config"
)

func TestDevSizesIgnoreTheMachineButNotTheUser(t *testing.T) {
	large := settings.Machine{MemoryBytes: 1 << 40, MemlockBytes: settings.Unlimited, Cores: 128, Drives: 1}
	for env, wantPutMiB := range map[string]int64{
		"":                          96,
		"OBJ_PUT_BUFFER_BYTES=1GiB": 1024,
		"OBJ_PUT_BUFFER_BYTES=auto": 768,
		"OBJ_RDMA_INTERNODE=TRUE":   48,
		"OBJ_RDMA_INTERNODE=on":     48,
		"OBJ_RDMA_INTERNODE=on OBJ_RDMA_POOL_BYTES=562MiB": 192,
	} {
		s, err := settings.Load(withSmallSizes(strings.Fields(env), 1))
		if err != nil {
			t.Fatal(err)
		}
		if s = s.Derive(large); s.PutBufferBytes != wantPutMiB<<20 || s.MaxRequests != 512 || len(s.Warnings()) > 0 {
			t.Errorf("%q: put buffers of %d MiB, %d requests, warnings %q", env, s.PutBufferBytes>>20, s.MaxRequests, s.Warnings())
		}
	}
}
