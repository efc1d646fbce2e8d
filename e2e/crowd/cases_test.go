package crowd

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

//test:alone
func TestBurstsAndStallsFailNoOtherRequest(t *testing.T) {
	testcluster.Soak(t)
	for _, l := range []layout{{4, "2+2", true}, {4, "2+2", false}} {
		t.Run(l.String(), func(t *testing.T) {
			c := startCluster(t, l)
			t.Run("small-gets", c.testBurstOfGets)
			t.Run("small-puts", c.testBurstOfPuts)
			t.Run("stalled-users", c.testStalledUsers)
			t.Run("overwritten", c.testOverwrittenDuringAPause)
		})
	}
}

func (c *cluster) testBurstOfGets(t *testing.T) {
	const stored = 64
	c.storeSmall(t, stored)
	c.runBurst(t, 1000, c.anonymous, func(u caller, number int) error {
		for i := range 5 {
			if err := u.get(smallObject((number + i) % stored)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (c *cluster) testBurstOfPuts(t *testing.T) {
	const connections, each = 1000, 3
	objects := make([]object, connections*each)
	for i := range objects {
		objects[i] = object{"crowd", fmt.Sprint("burst/", i), content(i, smallBytes)}
	}
	c.runBurst(t, connections, c.user, func(u caller, number int) error {
		for _, o := range objects[number*each:][:each] {
			if err := u.putAs(o, signed, nil); err != nil {
				return err
			}
		}
		return nil
	})
	for i := 0; i < len(objects) && !t.Failed(); i += connections {
		must.Succeed(t, c.user.getBatch(objects[i:][:connections]))
	}
}

// testStalledUsers has 20 users stall in more transfers than the node has request slots. An upload
// may be refused, because some stall while they hold a large stripe.
func (c *cluster) testStalledUsers(t *testing.T) {
	users := make([]caller, 20)
	for i := range users {
		users[i] = c.addUser(t, fmt.Sprint("staller", i), 110+i)
	}
	download := c.downloads(t, 8*mib)
	// An upload stalls before it has a buffer, within its first small stripe, or after several.
	uploadLeads := []int{kib, 100 * kib, 100 * kib, 100 * kib, 600 * kib, 600 * kib, 3 * mib}
	const downloadsPerTurn = 3
	turn := len(uploadLeads) + downloadsPerTurn
	stall := pace{slowFor: 15 * time.Second, quits: true}
	var refused atomic.Int64
	c.runLoad(t, len(users)*turn*4, stall, func(cl *client) (err error) {
		u, kind := users[cl.number%len(users)], cl.number/len(users)%turn
		if kind >= len(uploadLeads) {
			err = download(u, cl)
		} else {
			cl.leadBytes = uploadLeads[kind]
			err = u.putAs(object{"crowd", "stalled", content(0, largeBytes)}, unsigned, cl)
			if isSlowDown(err) {
				refused.Add(1)
				return nil
			}
		}
		if errors.Is(err, errQuit) {
			return nil
		}
		return err
	})
	t.Logf("%d uploads were refused before they could stall", refused.Load())
}

// isSlowDown reports whether the node has told a client to come back later.
func isSlowDown(err error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && r.status == http.StatusServiceUnavailable && r.retryAfter != ""
}

// A paused download holds no data, so it depends on its read lease to find the shards again.
func (c *cluster) testOverwrittenDuringAPause(t *testing.T) {
	read := object{"crowd", "overwritten", content(1, 24*mib)}
	control := object{"crowd", "control", read.body}
	must.Succeed(t, c.user.putParts(read, 8*mib, nil))
	must.Succeed(t, c.user.put(control))
	readFiles, controlFiles := c.shardFiles(t, read), c.shardFiles(t, control)

	l := &load{released: make(chan struct{})}
	wait := l.start(t, 1, pace{leadBytes: mib, slowFor: 3 * time.Second}, func(cl *client) error {
		return c.user.getRange(read, 0, len(read.body), cl)
	})
	l.arrivals.Wait()
	// The control object becomes garbage last. When it is gone, the collector has seen both.
	for _, o := range []object{read, control} {
		o.body = content(2, mib)
		if err := errors.Join(c.user.put(o), c.user.get(o)); err != nil {
			t.Error(err)
		}
	}
	awaitRemoval(t, "the shards that nobody reads to be collected", controlFiles)
	close(l.released)
	wait()
	awaitRemoval(t, "the shards to be collected after the download", readFiles)
}

// shardFiles returns the paths of an object's shards, which must be large enough for their own files.
func (c *cluster) shardFiles(t *testing.T, o object) (files []string) {
	t.Helper()
	report, err := c.admin.Object(t.Context(), o.bucket, o.key)
	must.Succeed(t, err)
	for _, shard := range report.Shards {
		if shard.State == "ok" {
			_, err := os.Stat(shard.Path)
			must.Succeed(t, err)
			files = append(files, shard.Path)
		}
	}
	if len(files) == 0 {
		t.Fatalf("%s has no shards", o.key)
	}
	return files
}

func awaitRemoval(t *testing.T, what string, files []string) {
	t.Helper()
	if err := testcluster.Poll(t.Context(), patience.Limit, what, func() error {
		for _, file := range files {
			if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
				return errors.Join(fmt.Errorf("%s is still there", file), err)
			}
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
}

// One address asks for more downloads than the node has connections for, so some must be refused.
// The bystander's requests include an anonymous one from another address.
//
//test:alone
func TestOneAddressCannotCloseAPublicBucket(t *testing.T) {
	const clients, leastServed = 1400, 1000
	// With this limit, the node keeps 2,048 connections, of which one address may have over half.
	c := startCluster(t, layout{1, "1+0", false}, "OBJ_MEMORY_LIMIT_BYTES=1GiB")
	download := c.downloads(t, 8*mib)
	slow := pace{bytesPerSecond: downloadRate, slowFor: 2 * time.Second, quits: true}
	var served, refused atomic.Int64
	c.runLoad(t, clients, slow, func(cl *client) error {
		switch err := download(c.anonymous, cl); {
		case errors.Is(err, errQuit):
			served.Add(1)
		case isSlowDown(err):
			refused.Add(1)
		default:
			return err
		}
		return nil
	})
	t.Logf("%d downloads were served, and %d refused", served.Load(), refused.Load())
	if served.Load() < leastServed || refused.Load() == 0 {
		t.Errorf("expected at least %d to be served, and some to be refused", leastServed)
	}
	testwait.Await(t, "the address to be served again", func() error {
		return c.anonymous.getRange(largeObject(0), 0, mib, nil)
	})
}
