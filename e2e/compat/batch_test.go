package compat

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/test/must"
)

// verifyBatches reads each bucket with one batched GET. The
// ranges are small and in reverse order, so the other nodes get pipelined shard reads.
func (m manifest) verifyBatches(t *testing.T, via *node) {
	const step = 200_000
	c, err := client.New(client.Config{Endpoint: via.S3(), Region: region, AccessKey: accessKey, SecretKey: secretKey, HTTPOnly: true})
	must.Succeed(t, err)
	defer c.Close()
	for bucket, contents := range m {
		entries := []client.BatchEntry{{Key: "absent"}}
		places := map[string][2]int{}
		total := 0
		for key, o := range contents.Objects {
			if strings.HasPrefix(key, sseC) { // this client has no customer key
				continue
			}
			size, err := strconv.Atoi(o.Headers["Content-Length"])
			must.Succeed(t, err)
			for off := (size - 1) / step * step; off >= 0; off -= step {
				entries = append(entries, client.BatchEntry{Key: key, Offset: int64(off), Length: step, At: new(total + off)})
			}
			places[key], total = [2]int{total, total + size}, total+size
		}
		buf, err := c.Alloc(max(total, 1))
		must.Succeed(t, err)
		results, _, err := c.GetBatch(t.Context(), bucket, entries, buf)
		must.Succeed(t, err)
		if e, ok := errors.AsType[*client.Error](results[0].Err); !ok || e.Code != "NoSuchKey" {
			t.Errorf("an absent key of %s: %v", bucket, results[0].Err)
		}
		for key, at := range places {
			if digest(buf.Bytes()[at[0]:at[1]]) != contents.Objects[key].SHA256 {
				t.Errorf("a batch through %s returned wrong bytes of %s/%s", via.Name, bucket, key)
			}
		}
	}
}
