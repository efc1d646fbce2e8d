package crowd

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"
)

// bystander is another user, who repeats a round of requests until it is stopped.
type bystander struct {
	steps   []*step
	waiters chan chan struct{} // each is closed after the next whole round
	done    chan struct{}
}

type step struct {
	name      string
	run       func() error
	latencies []time.Duration
	errs      []error
}

func (c *cluster) startBystander() *bystander {
	u := c.bystander
	// An inline object, one with small shards, and one that is larger than a slab at 8+4.
	objects := []object{{"bystander", "4KiB", content(1, smallBytes)},
		{"bystander", "200KiB", content(2, 200*kib)}, {"bystander", "17MiB", content(3, 17*mib)}}
	b := &bystander{waiters: make(chan chan struct{}), done: make(chan struct{})}
	add := func(name string, run func() error) { b.steps = append(b.steps, &step{name: name, run: run}) }
	for _, o := range objects {
		add("PUT "+o.key, func() error { return u.put(o) })
		add("GET "+o.key, func() error { return u.get(o) })
	}
	add("anonymous GET", func() error { return c.anonymousBystander.get(objects[1]) })
	add("batch", func() error { return u.getBatch(objects[:2]) })
	add("listing", func() error {
		list, err := u.call(http.MethodGet, "/bystander?list-type=2", nil)
		if err == nil && bytes.Count(list, []byte("<Key>")) != len(objects) {
			err = fmt.Errorf("wrong listing: %s", list)
		}
		return err
	})
	go b.run()
	return b
}

func (b *bystander) run() {
	defer close(b.done)
	for {
		select {
		case <-time.After(time.Second):
			b.round()
		case waiter, running := <-b.waiters:
			if !running {
				return
			}
			b.round()
			close(waiter)
		}
	}
}

func (b *bystander) round() {
	for _, s := range b.steps {
		began := time.Now()
		s.errs = append(s.errs, s.run())
		s.latencies = append(s.latencies, time.Since(began).Round(time.Millisecond))
	}
}

// awaitRound returns after a round that began after the call.
func (b *bystander) awaitRound() {
	waiter := make(chan struct{})
	b.waiters <- waiter
	<-waiter
}

// stop reports the failures and logs the latencies. It needs an earlier call of awaitRound.
func (b *bystander) stop(t *testing.T) {
	t.Helper()
	close(b.waiters)
	<-b.done
	report := fmt.Sprintf("the bystander's median and longest times in %d rounds:", len(b.steps[0].errs))
	for _, s := range b.steps {
		slices.Sort(s.latencies)
		median := s.latencies[len(s.latencies)/2]
		report += fmt.Sprintf("\n%-14s %8v %8v", s.name, median, slices.Max(s.latencies))
		for _, line := range summarize(s.errs) {
			t.Errorf("the bystander's %s: %s", s.name, line)
		}
	}
	t.Log(report)
}
