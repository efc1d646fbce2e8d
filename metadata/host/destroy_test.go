package host

import (
	"context"
	"testing"

	"objstore/internal/oerr"
)

func TestADestructionThatNobodyWaitsForIsFinishedAllTheSame(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrap(1)
	c.set(1, 7, "x")
	h := c.hosts[1]
	impatient, cancel := context.WithCancel(c.ctx())
	held, release := make(chan struct{}), make(chan struct{})
	viewed := make(chan error, 1)
	go func() { // a reader that takes its time: the rows stay until it is through
		viewed <- h.View(c.group, func(Reader) error { close(held); <-release; return nil })
	}()
	<-held
	cancel()
	if err := h.DestroyReplica(impatient, c.group, replicaOf(1)); !oerr.Is(err, oerr.Canceled) {
		t.Fatalf("nobody waits, and the answer is %v", err)
	}
	c.until("nobody but the reader works on it", func() bool { // the destruction waits for the reader now
		view := &h.replica(c.group).shared.view
		locked := view.TryRLock()
		if locked {
			view.RUnlock()
		}
		return !locked
	})
	if err := h.CreateReplica(c.ctx(), c.group, replicaOf(1)); err == nil {
		t.Fatal("a replica that is being destroyed was taken for one that was made")
	}
	close(release)
	if err := <-viewed; err != nil {
		t.Fatal(err)
	}
	c.until("the replica is gone", func() bool { return h.replica(c.group) == nil })
	if err := h.CreateReplica(c.ctx(), c.group, replicaOf(1)); !oerr.Is(err, oerr.InvalidArgument) {
		t.Fatalf("a destroyed replica came back under its id: %v", err)
	}
	if err := h.DestroyReplica(c.ctx(), c.group, replicaOf(1)); err != nil {
		t.Fatalf("destroyed again: %v", err)
	}
	c.close(1)
	c.open(1)
	if r := c.hosts[1].replica(c.group); r != nil {
		t.Fatal("the destroyed replica is back after a restart")
	}
}

func TestAHostCanBeClosedWhileAReplicaIsBeingDestroyed(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrap(1)
	h := c.hosts[1]
	done := make(chan error, 1)
	go func() { done <- h.DestroyReplica(c.ctx(), c.group, replicaOf(1)) }()
	c.close(1)
	if err := <-done; err != nil && !oerr.Is(err, oerr.Closed) && !oerr.Is(err, oerr.OutcomeUnknown) {
		t.Fatal(err)
	}
}

func TestACallerIsNotHeldByACreationOrDestructionThatHangs(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrap(1)
	h := c.hosts[1]
	h.admin.Lock() // as a destruction does while it syncs
	defer h.admin.Unlock()
	impatient, cancel := context.WithCancel(c.ctx())
	cancel()
	if err := h.DestroyReplica(impatient, c.group, replicaOf(1)); !oerr.Is(err, oerr.Canceled) {
		t.Errorf("destroy: %v", err)
	}
	for range maxAdminCalls - 1 {
		if err := h.CreateReplica(impatient, c.group, replicaOf(1)); !oerr.Is(err, oerr.Canceled) {
			t.Fatalf("create: %v", err)
		}
	}
	if err := h.CreateReplica(impatient, c.group, replicaOf(1)); !oerr.Is(err, oerr.Busy) {
		t.Errorf("one call too many: %v", err)
	}
}
