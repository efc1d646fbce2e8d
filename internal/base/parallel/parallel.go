// Package parallel runs loops whose steps are usually quick, but may wait.
package parallel

import (
	"sync"
	"sync/atomic"
)

// For calls f for 0 to n-1, at most limit at a time, and returns when all calls have returned.
//
// A read from the page cache costs less than a new goroutine, but reads from a drive must overlap.
// So the caller is the first worker, and each worker starts one more if it finds work. On a busy
// machine, workers are thus added only as the earlier ones block.
func For(n, limit int, f func(i int)) {
	var taken atomic.Int64
	var wg sync.WaitGroup
	take := func() int { return int(taken.Add(1)) - 1 }
	var work func(worker int)
	work = func(worker int) {
		i := take()
		if i+1 < n && worker < limit {
			wg.Go(func() { work(worker + 1) })
		}
		for ; i < n; i = take() {
			f(i)
		}
	}
	work(1)
	wg.Wait()
}
