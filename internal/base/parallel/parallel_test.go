package parallel

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestStepsThatWaitOverlapUpToTheLimit(t *testing.T) {
	for _, n := range []int{0, 1, 3, 100} {
		synctest.Test(t, func(t *testing.T) {
			var begun atomic.Int64
			calls, open := make([]int, n), make(chan struct{})
			go func() {
				synctest.Wait()
				if got := int(begun.Load()); got != min(n, 4) {
					t.Errorf("%d of %d steps wait at once, with a limit of 4", got, n)
				}
				close(open)
			}()
			For(n, 4, func(i int) {
				begun.Add(1)
				<-open
				calls[i]++
			})
			<-open
			if !slices.Equal(calls, slices.Repeat([]int{1}, n)) {
				t.Errorf("the steps ran %v times", calls)
			}
		})
	}
}
