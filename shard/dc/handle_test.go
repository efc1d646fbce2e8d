package dc

import (
	"context"
	"errors"
	"testing"
	"time"

	"objstore/internal/test/testwait"
)

func TestANewClientWaitsForAnAddressHandleWorker(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	h := must(openFabric(t, Config{}).ports.Ports[0].Current())(t).handles
	for range handleWorkers {
		h.workers <- struct{}{}
	}
	const waiters = 3
	results := make(chan error, waiters)
	for range waiters {
		go func() {
			got, err := h.acquire(t.Context(), m.peer)
			if err == nil {
				h.release(got)
			}
			results <- err
		}()
	}
	impatient, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := h.acquire(impatient, m.peer); !errors.Is(err, ErrBusy) || impatient.Err() == nil {
		t.Errorf("%v, expected ErrBusy, and only after the context has ended", err)
	}
	<-h.workers
	for range waiters {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
	testwait.Until(t, "the worker to be free again", func() bool { return len(h.workers) == handleWorkers-1 })
}
