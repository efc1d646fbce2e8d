package router

import (
	"context"
	"time"

	"objstore/cluster"
	"objstore/internal/oerr"
)

const (
	changeBytes    = 512 << 10 // of users' changes that one node has in flight
	minChangeBytes = 8 << 10   // what a change counts besides its document
	// abandonedHold is how long a change still counts after its sender has left. Its entry stays in
	// the leader's queue, so hanging up must not make room for the next one at once.
	abandonedHold = time.Second
)

// admit waits until a command may be sent to group 0's leader. Call done when it has returned.
//
// The leader's queue is first come, first served, and a few hundred CORS documents fill it. So the
// changes that users can cause wait here, where owners take turns. Revocations and the cluster's
// own commands never wait, and find at most changeBytes from each node ahead of them.
func (g *Group0) admit(ctx context.Context, cmd *cluster.Command) (done func(), err error) {
	if cmd.Bucket == "" && (cmd.IAM == nil || revokes(cmd)) {
		return func() {}, nil
	}
	owner, size := cmd.Owner, int64(minChangeBytes)
	if b := g.View().Buckets[cmd.Bucket]; b != nil && cmd.Op != cluster.OpCreateBucket {
		owner = b.Owner
	}
	if cmd.IAM != nil {
		size += int64(len(cmd.IAM.Document))
	}
	waiting, cancel := context.WithTimeout(ctx, retryWindow)
	defer cancel()
	// Each op has its own turn, so the last step of a new bucket does not wait behind all first steps.
	lease, err := g.changes.Acquire(waiting, owner+" "+string(cmd.Op), min(size, g.changes.Largest()))
	if err != nil {
		return nil, oerr.Errorf("cluster.exec", oerr.Busy,
			"too many changes of buckets and users wait for the configuration group (group 0): %w", err)
	}
	return func() {
		if ctx.Err() != nil {
			time.AfterFunc(abandonedHold, lease.Release)
		} else {
			lease.Release()
		}
	}, nil
}

// revokes reports whether an identity command disables or removes a user or an access key.
func revokes(cmd *cluster.Command) bool {
	if cmd.Op == cluster.OpUpdateUser || cmd.Op == cluster.OpUpdateKey {
		return cmd.IAM.Disabled != nil && *cmd.IAM.Disabled
	}
	return cmd.Op == cluster.OpDeleteUser || cmd.Op == cluster.OpDeleteKey
}
