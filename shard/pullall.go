package shard

import (
	"context"
	"sync"

	"objstore/internal/ident"
)

// Pull is one offer and its destination, as Mover.Pull takes them.
type Pull struct {
	Descriptor []byte
	Dst        []byte
}

// PullAll fetches one or more offers concurrently. It returns how many arrived before the first that
// failed, and that one's error. Nothing writes to any destination after it returns.
func PullAll(ctx context.Context, m Mover, node ident.Node, pulls []Pull) (int, error) {
	if len(pulls) > 1 {
		if batched, err := m.PullBatch(ctx, node, pulls); err != nil {
			return 0, err
		} else if batched {
			return len(pulls), nil
		}
	}
	errs := make([]error, len(pulls))
	var others sync.WaitGroup
	for i, p := range pulls[1:] {
		others.Go(func() { errs[i+1] = m.Pull(ctx, node, p.Descriptor, p.Dst) })
	}
	errs[0] = m.Pull(ctx, node, pulls[0].Descriptor, pulls[0].Dst)
	others.Wait()
	for i, err := range errs {
		if err != nil {
			return i, err
		}
	}
	return len(pulls), nil
}
