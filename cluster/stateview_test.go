package cluster

import (
	"sync"
	"testing"
)

// The race detector judges the concurrent calls.
func TestViewsTakenConcurrentlyStayUnchanged(t *testing.T) {
	d := formed(t, 4, 1)
	for round := range 3 {
		var (
			views [8]*View
			wg    sync.WaitGroup
		)
		for i := range views {
			wg.Go(func() { views[i] = d.s.View() })
		}
		wg.Wait()
		d.ok(Command{Op: OpCreateBucket, Bucket: bucketName(round), BucketID: testID(round + 10), Owner: "root"})
		for _, v := range views {
			if len(v.Buckets) != round {
				t.Fatalf("a view of %d buckets now has %d", round, len(v.Buckets))
			}
		}
	}
}
