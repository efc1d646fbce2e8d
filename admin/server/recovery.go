package server

import (
	"context"
	"encoding/json"
	"io"
	"sync"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

// Recoverer reports on a disaster recovery, and ends it.
type Recoverer interface {
	// RecoveryStatus describes the last disaster recovery.
	RecoveryStatus(ctx context.Context) (admin.RecoveryStatus, error)
	// RecoveryReport compares all metadata with the drives, relinks records to re-encoded shards, and adds the drives with
	// misplaced shards to the map. It calls the observer from one goroutine.
	// Without an open recovery, the error is PreconditionFailed.
	RecoveryReport(ctx context.Context, o admin.RecoveryObserver) (admin.RecoverySummary, error)
	// FinishRecovery repeats the comparison without changing anything. It ends the recovery if the summary has no Blockers and
	// confirm equals its Confirm. Otherwise the summary says that the recovery is still open.
	FinishRecovery(ctx context.Context, confirm string, o admin.RecoveryObserver) (admin.RecoverySummary, error)
}

// streamComparison writes the events of run. It repeats the progress every second, so the client can tell slow from dead.
func (a *api) streamComparison(w io.Writer, run func(admin.RecoveryObserver) (admin.RecoverySummary, error)) error {
	var mu sync.Mutex // guards the encoder and at
	var at admin.RecoveryProgress
	encoder := json.NewEncoder(w)
	send := func(e admin.RecoveryEvent) error {
		mu.Lock()
		defer mu.Unlock()
		return encoder.Encode(e)
	}
	var reporter sync.WaitGroup
	done := make(chan struct{})
	reporter.Go(func() {
		for ticks := time.Tick(time.Second); ; {
			select {
			case <-done:
				return
			case <-ticks:
				_ = send(admin.RecoveryEvent{Progress: &at}) // a broken connection ends the request's context
			}
		}
	})
	summary, err := run(admin.RecoveryObserver{
		Finding: func(f admin.RecoveryFinding) error { return send(admin.RecoveryEvent{Finding: &f}) },
		Progress: func(p admin.RecoveryProgress) {
			mu.Lock()
			defer mu.Unlock()
			at = p
		},
	})
	close(done)
	reporter.Wait()
	if err != nil {
		return send(admin.RecoveryEvent{Error: &admin.Error{Kind: oerr.KindOf(err).String(), Message: a.node.NodeNames().Annotate(oerr.Message(err))}})
	}
	return send(admin.RecoveryEvent{Summary: nameNodesInSummary(a.node.NodeNames(), summary)})
}
