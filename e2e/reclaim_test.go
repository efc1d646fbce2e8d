package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
)

// freeBytes returns the free space of the file system under dir.
func (c *lan) freeBytes(dir string) int64 {
	c.tb.Helper()
	var st syscall.Statfs_t
	c.must(syscall.Statfs(dir, &st))
	return int64(st.Bavail) * st.Bsize
}

// fillWithVersions writes versions of one size until a node answers 507.
func (c *lan) fillWithVersions(l *ledger, via *machine, size int) {
	c.tb.Helper()
	var g errgroup.Group
	for i := range 16 {
		g.Go(func() error {
			return testcluster.Poll(c.tb.Context(), patience.Limit, "507", func() (err error) {
				for err == nil {
					_, err = l.put(via, l.buckets[i%len(l.buckets)], size)
				}
				if isStatus(err, http.StatusInsufficientStorage) {
					return nil
				}
				return err
			})
		})
	}
	c.must(g.Wait())
}

// thinOut deletes all but every nth version, and returns the bytes that it deleted.
func (c *lan) thinOut(l *ledger, via *machine, nth int) (bytes int64) {
	c.tb.Helper()
	all := l.acknowledged()
	l.versions = nil
	g, ctx := errgroup.WithContext(c.tb.Context())
	g.SetLimit(16)
	for i, v := range all {
		if i%nth == 0 {
			l.versions = append(l.versions, v)
			continue
		}
		bytes += int64(v.size)
		g.Go(func() error {
			return testcluster.Poll(ctx, patience.Limit, "a delete", func() error {
				a, err := l.rc.do(ctx, via.S3, http.MethodDelete, v.bucket, v.key, "versionId="+url.QueryEscape(v.id), nil)
				if err == nil && a.status != http.StatusNoContent {
					err = statusError{a.status, string(a.body)}
				}
				return err
			})
		})
	}
	c.must(g.Wait())
	return bytes
}

func TestDeletingSmallObjectsFreesAFullDrive(t *testing.T) {
	fillAndFree(t, lanOptions{nodes: testcluster.SoakSize(1, 3), driveBytes: testcluster.SoakSize[int64](192<<20, 320<<20),
		env: []string{"OBJ_DRIVE_RESERVE_BYTES=48MiB"}})
}

func TestDeletingSmallObjectsFreesATinyDriveWithDefaultSettings(t *testing.T) {
	testcluster.Soak(t)
	fillAndFree(t, lanOptions{nodes: 1, driveBytes: smallDriveBytes,
		env: []string{"OBJ_DRIVE_RESERVE_BYTES=auto", "OBJ_DRIVE_BALLAST_BYTES=auto", "OBJ_DRIVE_SEGMENT_BYTES=auto"}})
}

// fillAndFree sends no request between the deletes and the return of their space. A listing or
// further writes could start a compaction.
func fillAndFree(t *testing.T, o lanOptions) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	o.env = append(o.env, testcluster.MasterKey(t))
	c := startLAN(t, o)
	l, via := c.newLedger(2), c.all[0]
	for _, bucket := range l.buckets {
		l.encrypt(via, bucket, "AES256") // so that the tables cannot be compressed
	}
	c.fillWithVersions(l, via, 8000)
	deleted := c.thinOut(l, via, 20)
	const remainder = 7 << 20 // Each log and each table keeps what is not worth a compaction, however little was stored.
	for _, m := range c.all {
		c.await("the space of the deleted versions", func() error {
			if kept := tableBytes(m.Data[0]); kept > max(deleted/5, remainder) {
				return fmt.Errorf("%d MiB were deleted, and %s has %d MiB of tables and %d MiB free", deleted>>20, m.Name, kept>>20, c.freeBytes(m.Data[0])>>20)
			}
			return nil
		})
		t.Logf("%d MiB were deleted, and %s has %d MiB free", deleted>>20, m.Name, c.freeBytes(m.Data[0])>>20)
	}
	c.await("a large write", func() error {
		_, err := l.put(via, l.buckets[0], 2_500_000)
		return err
	})
	l.awaitServing(c.all...)
	c.awaitHealthy()
	via.crash()
	c.boot(via)
	l.verify(c.all...)
}

// tableBytes returns the size of the tables of a drive's two metadata stores.
func tableBytes(dir string) (bytes int64) {
	tables, _ := filepath.Glob(filepath.Join(dir, "meta", "*", "*.sst")) // the pattern is valid
	for _, table := range tables {
		if st, err := os.Stat(table); err == nil { // else it was just deleted
			bytes += st.Size()
		}
	}
	return bytes
}
