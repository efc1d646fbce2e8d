package host_test

import (
	"fmt"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// bucketStep is how far a bucket is on its way through the two groups (PROTOCOLS B).
type bucketStep uint8

const (
	bucketNew bucketStep = iota
	bucketNamed
	bucketSpanned
	bucketActive
	bucketLeaving // to be put to deleting
	bucketDeleting
	bucketFull // holds something: back to active
	bucketSealed
	bucketRemoved
	bucketDropped
)

// bucketFlow makes and removes one bucket; each step may be repeated.
type bucketFlow struct {
	name string
	id   ident.ID
	b    *cluster.Bucket // as group 0 answered last
	step bucketStep
	busy bool
}

func (f *bucketFlow) usable() bool { return f.step == bucketActive }

// pickBucket chooses one that the gateway's view has.
func (l *objects) pickBucket(gw *gateway) *target {
	name := l.buckets[0].name
	if len(l.buckets) > 1 && l.chance(30) {
		name = l.buckets[1].name
	}
	b := gw.view.Buckets[name]
	if b == nil || b.State == cluster.BucketCreating {
		return nil
	}
	return &target{b.ID, b.Spans[0].Generation}
}

// moveBucket makes, removes or drops the second bucket.
func (l *objects) moveBucket() {
	if len(l.buckets) == 1 {
		l.buckets = append(l.buckets, &bucketFlow{name: fmt.Sprint("passing-", l.ids)})
	}
	f := l.buckets[1]
	switch {
	case f.usable() && l.chance(30):
		l.empty(f)
	case f.usable() && l.chance(50):
		f.step = bucketLeaving
	}
	l.moveOn(f)
}

// empty deletes what was last seen in a bucket.
func (l *objects) empty(f *bucketFlow) {
	gw, _ := pick(l, l.gateways)
	if gw.view == nil || !gw.registered {
		return
	}
	var keys []string
	for k, etag := range l.hist.last {
		if k.bucket == f.id && etag != "" {
			keys = append(keys, k.key)
		}
	}
	slices.Sort(keys)
	for _, key := range keys {
		l.beginDelete(gw, spanOf(f.id), key)
	}
}

func (l *objects) moveOn(f *bucketFlow) {
	gw, _ := pick(l, l.gateways)
	if f.busy || f.usable() || gw.view == nil {
		return
	}
	switch f.step {
	case bucketNew:
		if f.id.IsZero() {
			f.id = l.id()
		}
		l.group0(gw, f, &cluster.Command{Op: cluster.OpCreateBucket, Bucket: f.name, BucketID: f.id, Owner: "root"}, bucketNamed)
	case bucketNamed:
		sp := f.b.Spans[0]
		l.span(gw, f, &metadata.Command{Op: metadata.OpCreateSpan, Span: &metadata.Span{Bucket: f.id, Generation: sp.Generation}}, bucketSpanned)
	case bucketSpanned:
		l.group0(gw, f, &cluster.Command{Op: cluster.OpBucketState, State: uint8(cluster.BucketActive)}, bucketActive)
	case bucketLeaving:
		l.group0(gw, f, &cluster.Command{Op: cluster.OpBucketState, State: uint8(cluster.BucketDeleting)}, bucketDeleting)
	case bucketDeleting:
		l.span(gw, f, &metadata.Command{Op: metadata.OpSealSpan}, bucketSealed)
	case bucketFull:
		l.group0(gw, f, &cluster.Command{Op: cluster.OpBucketState, State: uint8(cluster.BucketActive), Attempt: f.b.Attempt}, bucketActive)
	case bucketSealed:
		l.group0(gw, f, &cluster.Command{Op: cluster.OpRemoveBucket}, bucketRemoved)
	case bucketRemoved:
		l.span(gw, f, &metadata.Command{Op: metadata.OpDropSpan}, bucketDropped)
	}
}

// group0 takes a step in group 0.
func (l *objects) group0(gw *gateway, f *bucketFlow, cmd *cluster.Command, next bucketStep) {
	f.busy = true
	cmd.Bucket, cmd.BucketID = f.name, f.id
	l.exec(gw, cmd, func(res *cluster.CommandResult, err error) {
		f.busy = false
		switch {
		case err != nil:
		case res.Code != 0 && f.step == bucketFull && kindOf(res.Code) == oerr.StaleEpoch:
			// An attempt whose answer was lost has been applied late. DeleteBucket starts over too.
			f.step = bucketLeaving
		case res.Code != 0:
			l.w.Failf("bucket %s: %s was refused: %v", f.name, cmd.Op, res.Err())
		default:
			if res.Bucket != nil {
				f.b = res.Bucket
			}
			f.step = next
			if next == bucketActive {
				l.did[didBucket]++
			}
		}
	})
	l.calls[len(l.calls)-1].lost = func() { f.busy = false }
}

// span takes a step in the metadata group.
func (l *objects) span(gw *gateway, f *bucketFlow, cmd *metadata.Command, next bucketStep) {
	f.busy = true
	cmd.Bucket, cmd.Generation = f.id, f.b.Spans[0].Generation
	l.command(gw, nil, cmd, func(res *metadata.Result, err error) {
		f.busy = false
		switch {
		case err != nil:
		case res.Code != 0 && kindOf(res.Code) == oerr.BucketNotEmpty:
			l.did[didNotEmpty]++
			f.step = bucketFull
		case res.Code != 0:
			l.w.Failf("bucket %s: op %d was refused: %s", f.name, cmd.Op, res.Detail)
		default:
			if f.step = next; next == bucketDropped {
				l.did[didDrop]++
				l.hist.gone[f.id] = true
				l.uploads = slices.DeleteFunc(l.uploads, func(u *upload) bool { return u.b.id == f.id })
				l.buckets = slices.DeleteFunc(l.buckets, func(x *bucketFlow) bool { return x == f })
			}
		}
	})
	l.calls[len(l.calls)-1].lost = func() { f.busy = false }
}

// raiseMinEpoch fences puts that were placed on an older map.
func (l *objects) raiseMinEpoch() {
	gw, _ := pick(l, l.gateways)
	f := l.buckets[0]
	if !f.usable() || gw.view == nil || l.lacks(guardMinEpoch) {
		return
	}
	l.command(gw, nil, &metadata.Command{Op: metadata.OpSetMinEpoch, Bucket: f.id, Generation: f.b.Spans[0].Generation, MinEpoch: l.newest.Epoch},
		func(*metadata.Result, error) {})
}
