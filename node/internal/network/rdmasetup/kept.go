package rdmasetup

import (
	"context"
	"fmt"
	"time"

	"objstore/admin"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

// fabricState is where pfc-check --state keeps the result that a node reads.
const fabricState = "/var/lib/objstore"

// keptResult is what pfc-check kept, and what it leaves to say.
type keptResult struct {
	kept    fabric.Kept
	doubts  []string
	refused error // a FAIL: the next start is refused
}

// readKept reads the result that pfc-check keeps. One that cannot be read proves nothing, which is said like any other
// doubt.
func readKept(ctx context.Context, folder string, unchecked bool) *keptResult {
	kept, err := fabric.LastResult(ctx, folder)
	if err != nil {
		return &keptResult{doubts: []string{"cannot tell whether the fabric is lossless: " + oerr.Message(err)}}
	}
	r := &keptResult{kept: kept}
	r.doubts, r.refused = kept.Start(unchecked)
	return r
}

// refusal returns the error of a start, or nil.
func (k *keptResult) refusal() error {
	if k.refused == nil {
		return nil
	}
	return fmt.Errorf("OBJ_RDMA_INTERNODE=on: %s (set OBJ_RDMA_INTERNODE=unchecked to start anyway)", oerr.Message(k.refused))
}

// ReloadCheck reads the saved pfc-check result again, and compares it with the host's present configuration.
func (r *RDMA) ReloadCheck(ctx context.Context) {
	if r != nil {
		r.kept.Store(readKept(ctx, fabricState, r.cfg.Settings.RDMAUnchecked))
	}
}

// KeptCheck returns the saved pfc-check result, or nil if there is none.
func (r *RDMA) KeptCheck() *admin.KeptCheck {
	if r == nil {
		return nil
	}
	last := r.kept.Load()
	if last == nil || !last.kept.Found {
		return nil
	}
	k := last.kept.Report
	return &admin.KeptCheck{Verdict: k.Verdict.String(), ExitStatus: k.Exit, Mode: k.Mode, Taken: k.Taken,
		AgeSeconds: int64(time.Since(k.Taken).Seconds()), Drift: append([]string{}, last.kept.Drift...)}
}

// fabricDoubts are what the kept result, or its absence, leaves to say.
func (r *RDMA) fabricDoubts() []string {
	last := r.kept.Load()
	switch {
	case last == nil:
		return nil
	case last.refused != nil:
		return []string{oerr.Message(last.refused) + "; this node will refuse to restart until that is fixed"}
	}
	return last.doubts
}
