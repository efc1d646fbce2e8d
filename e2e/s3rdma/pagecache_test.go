package s3rdma

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/client"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// cachedShardBytes returns how much of the nodes' segments and shard files is in the page cache.
func (c *cluster) cachedShardBytes() (total int) {
	c.check(filepath.WalkDir(c.dir, func(path string, entry fs.DirEntry, err error) error {
		holdsShards := strings.Contains(path, "/segments/") || strings.Contains(path, "/shards/")
		if err != nil || !holdsShards || entry.IsDir() {
			return nil // the metadata's files come and go
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		var st unix.Cachestat_t
		err = unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &st, 0)
		c.check(f.Close())
		if err != nil {
			c.t.Skip("cachestat does not work here: ", err)
		}
		total += int(st.Cache) * os.Getpagesize()
		return nil
	}))
	return total
}

// readEntries reads ranges of equal length into b, with one batch or with a GET for each.
func (c *cluster) readEntries(cl *client.Client, entries []client.BatchEntry, b *client.Buffer, batch bool) {
	clear(b.Bytes())
	if batch {
		_, res, err := cl.GetBatch(c.t.Context(), "bucket", entries, b)
		c.check(servedAsAsked(cl, res, err))
		return
	}
	for i, e := range entries {
		into := c.registered(b.Slice(i*int(e.Length), int(e.Length)))
		res, err := cl.Get(c.t.Context(), "bucket", e.Key, into, e.Offset, e.Length)
		c.check(servedAsAsked(cl, res, err))
	}
}

// The nodes have no cache and no scrub here, and hedge late, so each pass reads the same shards.
//
//test:alone because a node that starves loses its placements, whose shards are then read twice
func TestFirstReadsBypassThePageCacheAtEightPlusFour(t *testing.T) {
	testcluster.Soak(t)
	needPlacementMemory(t)
	const total = 8 << 20
	c := start(t, 12, append(eightPlusFour("128MiB"), "OBJ_GET_CACHE_BYTES=0", "OBJ_HEDGE_AFTER=1s", benchprobe.NoScrub)...)
	clients := c.goClients(func(*client.Config) {})
	c.bucket(clients[0], "bucket")
	body := random(testrand.Stream(t), total)
	for _, cl := range clients {
		b := c.buffer(cl, total)
		for _, tc := range []struct {
			object, length int // bytes
			batch          bool
		}{{1 << 20, 1 << 20, false}, {1 << 20, 1 << 20, true}, {total, 128 << 10, false}, {total, 128 << 10, true}} {
			name := fmt.Sprintf("%v-%d-%t", cl.Transport(), tc.object, tc.batch)
			var entries []client.BatchEntry
			for at := 0; at < total; at += tc.length {
				key := fmt.Sprint(name, at/tc.object)
				if at%tc.object == 0 {
					c.put(key, body[at:][:tc.object])
				}
				entries = append(entries, client.BatchEntry{Key: key, Offset: int64(at % tc.object), Length: int64(tc.length)})
			}
			before := c.cachedShardBytes()
			c.readEntries(cl, entries, b, tc.batch)
			cached := c.cachedShardBytes() - before
			c.readEntries(cl, entries, b, tc.batch)
			drives := &costPath{cluster: c}
			read := drives.driveReads()
			c.readEntries(cl, entries, b, tc.batch)
			read = drives.driveReads() - read
			t.Logf("%s: the first pass cached %d KiB, and the third read %d KiB from the drives", name, cached>>10, read>>10)
			if cached > total/4 || read > total/4 || !bytes.Equal(b.Bytes(), body) {
				t.Errorf("%s: that is more than a quarter of %d KiB, or the bytes differ", name, total>>10)
			}
		}
	}
}
