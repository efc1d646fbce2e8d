package clocks

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// repeat runs each task in a loop of its own, and fails the test at a task's first error. awaitRounds
// waits until every task has run some more times, and stop ends the loops.
func (c *cluster) repeat(tasks ...func(round int64) error) (awaitRounds, stop func()) {
	var loops sync.WaitGroup
	var stopped atomic.Bool
	rounds := make([]atomic.Int64, len(tasks))
	for i, task := range tasks {
		loops.Go(func() {
			for !stopped.Load() {
				if err := task(rounds[i].Add(1)); err != nil {
					c.t.Error(err)
					return
				}
			}
		})
	}
	stop = func() {
		stopped.Store(true)
		loops.Wait()
	}
	return func() {
		for i := range rounds {
			goal := rounds[i].Load() + 4
			c.await("more requests", func() error {
				if rounds[i].Load() < goal && !c.t.Failed() {
					return errors.New("they have not ended")
				}
				return nil
			})
		}
		if c.t.Failed() {
			c.t.FailNow()
		}
	}, stop
}

// writeAndRead is a task that stores, reads, lists and deletes inline and coded objects through a node.
func (c *cluster) writeAndRead(n *testcluster.Node) func(int64) error {
	bucket := "/load-" + n.Name
	c.put(n, bucket, "")
	return func(round int64) error {
		path := fmt.Sprint(bucket, "/", round)
		body := testrand.Bytes([]int{100, 200 << 10}[round%2], path)
		if _, err := c.request(n, http.StatusOK, http.MethodPut, path, body); err != nil {
			return err
		}
		got, err := c.request(n, http.StatusOK, http.MethodGet, path, nil)
		if err == nil && !bytes.Equal(got.Body, body) {
			err = fmt.Errorf("GET %s: wrong bytes", path)
		}
		_, listErr := c.request(n, http.StatusOK, http.MethodGet, bucket+"?list-type=2", nil)
		_, deleteErr := c.request(n, http.StatusNoContent, http.MethodDelete, path, nil)
		return errors.Join(err, listErr, deleteErr)
	}
}

func TestClocksThatDifferOrStepFailNoRequest(t *testing.T) {
	testcluster.Soak(t)
	const second = time.Second
	c := startCluster(t, []time.Duration{0, 0, 30 * second, 30 * second})
	var tasks []func(int64) error
	for _, n := range c.Nodes {
		tasks = append(tasks, c.writeAndRead(n))
	}
	awaitRounds, stop := c.repeat(tasks...)
	defer stop()
	for _, phase := range []struct {
		offsets [4]time.Duration
		texts   []string
	}{
		{[4]time.Duration{0, 0, 30 * second, 30 * second}, []string{"seconds ahead on nodes n3 and n4"}},
		{[4]time.Duration{-30 * second, 0, 15 * second, 30 * second},
			[]string{"seconds behind on node n1", "ahead on node n3", "ahead on node n4"}},
		{[4]time.Duration{60 * second, 60 * second, -600 * second, 60 * second}, []string{"the clock is 11 minutes behind on node n3"}},
		{[4]time.Duration{}, nil},
	} {
		for i, n := range c.Nodes {
			c.setClock(n, phase.offsets[i])
		}
		awaitRounds()
		c.awaitClockFinding(c.Nodes[0], admin.HealthHealthy, phase.texts...)
		awaitRounds()
		c.awaitReadiness(nil)
	}
}
