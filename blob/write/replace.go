package write

import (
	"context"
	"slices"
	"sync"
	"time"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// A replacement is a blob that takes the place of another with the same bytes. Its commit turns good
// shards into garbage, and no client has a copy to send again. Invariant: it is committed only when
// all n shards are durable and their drives have read them back.

// readBackRate is the least that a drive is expected to read, in bytes per second.
const readBackRate = 8 << 20

func (u *upload) isReplacement() bool { return !u.req.Replaces.IsZero() }

// quorum returns how many shards must be durable before the commit.
func (u *upload) quorum() int {
	if u.isReplacement() {
		return u.g.N()
	}
	return u.g.WriteQuorum()
}

// cannotSucceed reports whether a replacement in pg is known to fail, because one drive takes no shard.
func (u *upload) cannotSucceed(v *cluster.View, pg *cluster.PG, now time.Time) bool {
	return u.isReplacement() && slices.ContainsFunc(pg.Drives, func(id ident.Drive) bool {
		d := v.Drives[id]
		return d == nil || d.Failed() || !u.Drives.Alive(d.Node) || u.Drives.Health(id).Full(now)
	})
}

// readBack has each drive read its shard of a replacement, and compares the digests.
func (a *attempt) readBack(ctx context.Context) error {
	if !a.isReplacement() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.WriteIdle+time.Duration(a.g.ShardLen()/readBackRate)*time.Second)
	defer cancel()
	errs := make([]error, len(a.targets))
	var wg sync.WaitGroup
	for i, t := range a.targets {
		wg.Go(func() {
			t.Ref.Epoch = a.blob.Epoch
			ep, _ := a.Drives.Dialer.Endpoint(t.Node, 0)
			info, err := ep.Stat(ctx, t.Ref, true)
			errs[i] = err
			if err == nil && (info.State != shard.StateOK || info.Digest != a.blob.Digests[i]) {
				errs[i] = oerr.Errorf("blob.write", oerr.Corrupt, "the drive does not return what was just written")
			}
		})
	}
	wg.Wait()
	return blob.ShardErrors(a.targets, errs)
}
