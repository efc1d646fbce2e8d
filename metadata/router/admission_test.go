package router

import (
	"bytes"
	"context"
	"encoding/binary"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

// backloggedLeader never finishes a change of the bucket "flooded", and counts their bytes.
type backloggedLeader struct {
	wire.Caller
	queued atomic.Int64
}

func (l *backloggedLeader) Call(ctx context.Context, _ ident.Node, _ wire.Method, req []byte) ([]byte, error) {
	if bytes.Contains(req, []byte(`"flooded"`)) {
		l.queued.Add(int64(len(req)))
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return append(binary.LittleEndian.AppendUint64([]byte{statusDone}, 9), "{}"...), nil
}

func TestAFloodOfChangesLeavesRoomInGroup0(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, g := new(backloggedLeader), following(nil)
		g.deps.Caller = leader
		g.View().Buckets = map[string]*cluster.Bucket{"flooded": {Owner: "a"}, "quiet": {Owner: "b"}}
		rules := &cluster.IAMChange{Document: cluster.Bytes(strings.Repeat("r", cluster.MaxCORSBytes))}
		for i := range 200 {
			ctx, hangUp := context.WithCancel(t.Context())
			defer hangUp()
			go func() { _, _ = g.Exec(ctx, &cluster.Command{Op: cluster.OpSetCORS, Bucket: "flooded", IAM: rules}) }()
			synctest.Wait()
			if i < 100 {
				hangUp()
			}
		}
		if queued := leader.queued.Load(); queued == 0 || queued > changeBytes {
			t.Errorf("%d bytes reached the leader, want at most %d", queued, changeBytes)
		}
		execAtOnce := func(cmd *cluster.Command) {
			began := time.Now()
			if _, err := g.Exec(t.Context(), cmd); err != nil || time.Since(began) > 0 {
				t.Errorf("%s: %v after %s", cmd.Op, err, time.Since(began))
			}
		}
		execAtOnce(&cluster.Command{Op: cluster.OpSetCORS, Bucket: "quiet", IAM: rules})
		for room := true; room; { // many more owners take the rest
			_, room = g.changes.TryAcquire(ident.New().String(), minChangeBytes)
		}
		execAtOnce(&cluster.Command{Op: cluster.OpUpdateUser, IAM: &cluster.IAMChange{Name: "a", Disabled: new(true)}})
		execAtOnce(&cluster.Command{Op: cluster.OpUpdateNode})
	})
}
