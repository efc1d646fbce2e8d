package crowd

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

const (
	uploadRate   = 256 * kib // bytes per second
	downloadRate = 32 * kib
)

// processors is held by a load that needs them. Clusters overlap, but only to wait together.
var processors sync.Mutex

// CI runs the first layout, with less data and shorter slow phases.
//
//test:alone
func TestOneNodeServesACrowd(t *testing.T) {
	for i, l := range []layout{{4, "2+2", false}, {12, "8+4", false}, {4, "2+2", true}, {12, "8+4", true}} {
		t.Run(l.String(), func(t *testing.T) {
			if i > 0 {
				testcluster.Soak(t)
			}
			t.Parallel()
			c := func() *cluster {
				processors.Lock()
				defer processors.Unlock()
				return startCluster(t, l)
			}()
			var background sync.WaitGroup
			defer background.Wait()
			background.Go(func() { t.Run("long-uploads", c.testLongUploads) })
			for _, load := range []struct {
				name string
				test func(*testing.T)
			}{
				{"uploads", c.testUploads},
				{"readers", c.testPausedReaders},
				{"downloads", c.testSlowDownloads},
				{"batches", c.testBatches},
			} {
				t.Run(load.name, func(t *testing.T) {
					processors.Lock()
					defer processors.Unlock()
					load.test(t)
				})
			}
		})
	}
}

// upload stores an object at a client's pace. Clients take turns with five ways to send a body.
func (u caller) upload(o object, c *client) error {
	encodings := []encoding{signed, unsigned, signedChunks, chunksWithTrailer}
	if way := c.number % (len(encodings) + 1); way < len(encodings) {
		return u.putAs(o, encodings[way], c)
	}
	return u.putParts(o, len(o.body), c)
}

// readBack verifies the objects, unless the test has failed to store some.
func (c *cluster) readBack(t *testing.T, objects []object) {
	t.Helper()
	if t.Failed() {
		return
	}
	var gets errgroup.Group
	gets.SetLimit(4)
	for _, o := range objects {
		gets.Go(func() error {
			if err := c.user.get(o); err != nil {
				return fmt.Errorf("read back %s: %w", o.key, err)
			}
			return nil
		})
	}
	must.Succeed(t, gets.Wait())
}

// testUploads sends 100 bodies of 5 or 64 MiB at 256 KiB/s. In soak, that lasts for the whole of a
// small body, and the large ones then finish at full speed.
func (c *cluster) testUploads(t *testing.T) {
	objects, large := make([]object, 100), testcluster.SoakSize(5, 20)
	for i := range objects {
		size := 5 * mib
		if i < large {
			size = largeBytes
		}
		objects[i] = object{"crowd", fmt.Sprint("upload/", i), content(i, size)}
	}
	slow := pace{bytesPerSecond: uploadRate, slowFor: testcluster.SoakSize(8*time.Second, 21*time.Second)}
	c.runLoad(t, len(objects), slow, func(cl *client) error { return c.user.upload(objects[cl.number], cl) })
	c.readBack(t, objects)
}

// testLongUploads sends 64 MiB bodies at 256 KiB/s from start to end, which takes over four
// minutes. It runs beside the cluster's other loads, which check the memory.
func (c *cluster) testLongUploads(t *testing.T) {
	testcluster.Soak(t)
	objects := make([]object, 5)
	for i := range objects {
		objects[i] = object{"crowd", fmt.Sprint("long/", i), content(i, largeBytes)}
	}
	neverReleased := &load{}
	neverReleased.start(t, len(objects), pace{bytesPerSecond: uploadRate}, func(cl *client) error {
		return c.user.upload(objects[cl.number], cl)
	})()
	c.readBack(t, objects)
}

// downloads returns what the clients of a download load run. Every hundredth reads a whole 64 MiB
// object, and the others a range of one, because two cores would need minutes to send everyone a
// whole object. The ranges are unaligned, and spread over several times the gateway's cache.
func (c *cluster) downloads(t *testing.T, rangeBytes int) func(caller, *client) error {
	objects := testcluster.SoakSize(3, 7)
	c.storeLarge(t, objects)
	return func(u caller, cl *client) error {
		o := largeObject(cl.number % objects)
		if cl.number%100 == 0 {
			return u.getRange(o, 0, largeBytes, cl)
		}
		return u.getRange(o, cl.number*1_000_003%(largeBytes-rangeBytes), rangeBytes, cl)
	}
}

// testPausedReaders has 500 clients read 1 MiB, pause for 30 s, and read on.
func (c *cluster) testPausedReaders(t *testing.T) {
	download := c.downloads(t, testcluster.SoakSize(3*mib, 8*mib))
	pause := pace{leadBytes: mib, slowFor: testcluster.SoakSize(8*time.Second, 30*time.Second)}
	c.runLoad(t, 500, pause, func(cl *client) error { return download(c.user, cl) })
}

// testSlowDownloads has 2,000 clients read at 32 KiB/s for 20 or 100 s, and then at full speed.
func (c *cluster) testSlowDownloads(t *testing.T) {
	slowFor, rangeBytes := 20*time.Second, 2*mib
	if c.encrypted && c.nodes == 4 { // the heap needs this long to reach its steady size
		slowFor, rangeBytes = 100*time.Second, 4*mib
	}
	download := c.downloads(t, testcluster.SoakSize(mib, rangeBytes))
	slow := pace{bytesPerSecond: downloadRate, slowFor: testcluster.SoakSize(5*time.Second, slowFor)}
	c.runLoad(t, testcluster.SoakSize(1000, 2000), slow, func(cl *client) error { return download(c.user, cl) })
}

// testBatches sends 256 batches of 256 objects of 4 KiB at one instant.
func (c *cluster) testBatches(t *testing.T) {
	stored := testcluster.SoakSize(512, 4096)
	c.storeSmall(t, stored)
	c.runBurst(t, 256, c.user, func(u caller, number int) error {
		objects := make([]object, 256)
		for i := range objects {
			objects[i] = smallObject((number*251 + i) % stored)
		}
		return u.getBatch(objects)
	})
}

// runBurst opens count connections, and then calls run for all of them at once.
func (c *cluster) runBurst(t *testing.T, count int, u caller, run func(u caller, number int) error) {
	t.Helper()
	c.runLoad(t, count, pace{}, func(cl *client) error {
		u, err := u.connect()
		if err != nil {
			return err
		}
		defer u.conn.Close()
		cl.awaitOthers()
		return run(u, cl.number)
	})
}
