package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

// servingSyncTimeout bounds the wait for group 0, so that a cluster without a quorum still says what to run.
const servingSyncTimeout = time.Second

// ErrLevelUnknown is the cause of RequireServing's error while a node has no copy of group 0.
var ErrLevelUnknown = errors.New("this node has not read the cluster's configuration yet")

// NeedsFinalize reports whether the cluster is known to be below format.Serving.
func (v *View) NeedsFinalize() bool { return !v.ClusterID.IsZero() && v.Format < format.Serving }

// FinalizeAdvice says why a cluster below format.Serving does not serve, and what to run. Anybody may read it.
func (v *View) FinalizeAdvice() string {
	return fmt.Sprintf("the cluster is at format level %d, and this version serves from level %d: "+
		"start this version on every node, and run objstore admin upgrade finalize", v.Format, format.Serving)
}

// RequireServing returns an oerr.Unavailable error unless the cluster has reached format.Serving. The level never
// falls, so the caller may rely on a nil result for ever. It asks group 0 only if the local view is below that level,
// because another node may have finalized a moment ago.
func RequireServing(ctx context.Context, source Source) error {
	if source.View().Format >= format.Serving {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, servingSyncTimeout)
	defer cancel()
	v, err := source.Sync(ctx)
	if err != nil {
		v = source.View()
	}
	switch {
	case v.Format >= format.Serving:
		return nil
	case v.NeedsFinalize():
		return oerr.E("cluster.serving", oerr.Unavailable, errors.New(v.FinalizeAdvice()))
	}
	return oerr.E("cluster.serving", oerr.Unavailable, ErrLevelUnknown)
}
