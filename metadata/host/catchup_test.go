package host

import (
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"objstore/internal/ident"
)

// longSnapshots lets entries be applied between the chunks of a snapshot, more than the log is to keep for those that lag.
type longSnapshots struct {
	clusterSender
	entries uint64
}

func (s longSnapshots) SendSnapshot(ctx context.Context, n ident.Node, chunks func() ([]byte, error)) error {
	h := s.c.hosts[s.from]
	return s.clusterSender.SendSnapshot(ctx, n, func() ([]byte, error) {
		b, err := chunks()
		for until := h.appliedIndex(s.c.group) + s.entries; err != io.EOF && h.appliedIndex(s.c.group) < until && ctx.Err() == nil; {
			<-time.After(time.Millisecond)
		}
		return b, err
	})
}

// TestAReplicaCatchesUpWhileTheGroupIsBusy: what is committed while a snapshot travels must be in the log when it has come,
// or another one is needed, and so on for as long as the group is busy.
func TestAReplicaCatchesUpWhileTheGroupIsBusy(t *testing.T) {
	const keep = 32
	var c *cluster
	c = newCluster(t, 3, func(n ident.Node, cfg *Config) {
		cfg.Limits.LogKeepEntries, cfg.Limits.SnapshotChunk = keep, 1<<10
		cfg.Sender = longSnapshots{cfg.Sender.(clusterSender), 8 * keep}
	})
	c.bootstrap(1, 2, 3)
	l := c.leader()
	lag := ident.Node(1)
	if l.cfg.Node == 1 {
		lag = 2
	}
	behind := l.appliedIndex(c.group)
	c.close(lag)
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		for i := uint64(0); ctx.Err() == nil; i++ {
			_, _ = l.Propose(ctx, c.group, command(opSet, i%64, 0, i, fmt.Sprint("k", i%64))) // an outcome is not needed
		}
	})
	c.until("a log that begins after what the replica has", func() bool { return l.cutTo() > behind })
	c.open(lag)
	c.until("the replica to follow", func() bool {
		return c.hosts[lag].appliedIndex(c.group)+keep > l.appliedIndex(c.group)
	})
}
