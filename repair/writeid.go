package repair

import (
	"context"
	"fmt"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const trimWritesInterval = 5 * time.Minute

// trimWritesRound removes the outcomes of expired write IDs in the groups that this node leads. Each
// write with an ID does that for its own bucket, so this matters only after the last one.
func (w *Worker) trimWritesRound(ctx context.Context) time.Duration {
	for _, g := range w.deps.Leads() {
		if err := w.trimWrites(ctx, g); err != nil && !expected(err) {
			w.failed(ctx, fmt.Sprint("write IDs of group ", g), err)
		}
	}
	return trimWritesInterval
}

func (w *Worker) trimWrites(ctx context.Context, g ident.Group) error {
	for after, more := "", true; more; {
		a, err := w.groupQuery(ctx, g, &metadata.Query{Op: metadata.QueryUntrimmed, After: after})
		if err != nil {
			return err
		}
		for _, sp := range a.Spans {
			began := time.Now()
			_, err := w.bucketCommand(ctx, sp.Bucket, &metadata.Command{Op: metadata.OpTrimWrites, Key: sp.Start})
			if err != nil && !oerr.Is(err, oerr.NoSuchBucket) {
				return err
			}
			restAfterPage(ctx, began)
		}
		after, more = a.Next, a.Truncated
	}
	return nil
}
