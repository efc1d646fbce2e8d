// Package health answers the liveness, readiness and cluster probes of the S3 port by trying real operations.
package health

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"objstore/cluster"
	"objstore/cmd/objstore/internal/folder"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/router"
	"objstore/s3"
	"objstore/shard"
)

const (
	probeEvery   = time.Second // answers to /-/ready and /-/cluster, good or bad, are kept this long
	probeTimeout = 3 * time.Second
	probeBytes   = 4 << 10
)

// Deps is what a Checker needs.
type Deps struct {
	Self       ident.Node
	StartID    ident.ID
	Source     cluster.Source
	Router     *router.Router
	Store      shard.Endpoint
	Pool       *shard.Pool
	Drives     func() []folder.Folder // the open drives
	Registered func() bool
	Alive      func(ident.Node) bool
}

// Checker implements s3.Health.
type Checker struct {
	deps           Deps
	life           context.Context
	ready, cluster probed
}

// New returns a checker whose checks end with ctx.
func New(ctx context.Context, deps Deps) *Checker { return &Checker{deps: deps, life: ctx} }

// probed keeps the answer of a check, so that many askers, of whom nothing is known, cost one. The zero value is ready.
type probed struct {
	mu struct {
		sync.Mutex
		at      time.Time // when the check ended; zero before the first
		err     error
		running chan struct{} // closed when the check that runs has ended; nil if none does
	}
}

// ask returns an answer that is at most probeEvery old. One asker at a time runs the check, within limit and life, and to
// its end even when it goes away; the others wait for it as long as their ctx lasts.
func (p *probed) ask(ctx, life context.Context, limit time.Duration, check func(context.Context) error) error {
	for {
		p.mu.Lock()
		if !p.mu.at.IsZero() && time.Since(p.mu.at) < probeEvery {
			defer p.mu.Unlock()
			return p.mu.err
		}
		running := p.mu.running
		if running == nil {
			p.mu.running = make(chan struct{})
		}
		p.mu.Unlock()
		if running == nil {
			return p.run(life, limit, check)
		}
		select {
		case <-running:
		case <-ctx.Done():
			return because("the check is still running", ctx.Err())
		}
	}
}

func (p *probed) run(life context.Context, limit time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(life, limit)
	defer cancel()
	err := errors.New("the check panicked")
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.at, p.mu.err = time.Now(), err
		close(p.mu.running)
		p.mu.running = nil
	}()
	err = check(ctx)
	return err
}

// Live implements s3.Health: the process answers.
func (c *Checker) Live(context.Context) error { return nil }

// Ready implements s3.Health: this node can take a write now. It is tried, not inferred.
func (c *Checker) Ready(ctx context.Context) error {
	return c.ready.ask(ctx, c.life, probeTimeout, c.probe)
}

// because says why in words that anybody may read; err has the particulars. A reason that is there already stays.
func because(reason string, err error) error {
	var u *s3.Unwell
	if err == nil || errors.As(err, &u) {
		return err
	}
	return &s3.Unwell{Reason: reason, Err: err}
}

func forming(v *cluster.View) error {
	joined := 0
	for _, nd := range v.Nodes {
		if !nd.Removed {
			joined++
		}
	}
	return &s3.Unwell{Reason: fmt.Sprintf("the cluster is forming: %d of %s joined", joined, english.Plural(v.Expect, "node", ""))}
}

func (c *Checker) probe(ctx context.Context) error {
	v := c.deps.Source.View()
	switch {
	case !c.deps.Registered():
		return &s3.Unwell{Reason: "this node is starting: it has not registered with the cluster yet"}
	case !v.Formed:
		return forming(v)
	}
	if err := c.probeShard(ctx, v); err != nil {
		return because("a shard could not be written", err)
	}
	return because("a metadata group did not answer", c.probeMetadata(ctx, v))
}

// probeShard writes, syncs and removes a shard on the first drive here that takes writes. A node whose drives are all
// full or fenced is ready as long as others' drives take what clients write through it.
func (c *Checker) probeShard(ctx context.Context, v *cluster.View) error {
	for _, d := range c.deps.Drives() {
		cd := v.Drives[d.Drive]
		if cd == nil || cd.State != cluster.DriveActive {
			continue
		}
		err := c.probeDrive(ctx, cd, v.Epoch)
		if oerr.Is(err, oerr.DriveFull) || oerr.Is(err, oerr.DriveFenced) {
			continue
		}
		return err
	}
	return c.writable(v)
}

func (c *Checker) probeDrive(ctx context.Context, d *cluster.Drive, epoch uint64) error {
	buf, err := c.deps.Pool.Get(ctx, probeBytes)
	if err != nil {
		return err
	}
	defer buf.Release()
	_, _ = rand.Read(buf.B) // it never fails
	ref := shard.Ref{Drive: d.ID, Incarnation: d.Incarnation, Epoch: epoch, Blob: ident.New()}
	w, err := c.deps.Store.Create(ctx, shard.Spec{Ref: ref, K: 1, CellSize: probeBytes, Length: probeBytes, BodyLen: probeBytes, Attempt: 1,
		Bucket: ref.Blob, Version: ref.Blob, Key: "probe", Writer: shard.WriterID{Node: c.deps.Self, StartID: c.deps.StartID}})
	if err != nil {
		return fmt.Errorf("drive %d: %w", d.ID, err)
	}
	if err := w.Append(ctx, buf, buf.B, shard.AppendCRCs(nil, ref.Blob, 0, 0, buf.B)); err != nil {
		w.Abort(err)
		return fmt.Errorf("drive %d: %w", d.ID, err)
	}
	if _, err := w.Commit(ctx); err != nil {
		return fmt.Errorf("drive %d: %w", d.ID, err)
	}
	return c.deps.Store.Delete(ctx, []shard.Ref{ref})[0]
}

// probeMetadata commits an entry that changes nothing in one metadata group, and reads another.
func (c *Checker) probeMetadata(ctx context.Context, v *cluster.View) error {
	groups := slices.Sorted(maps.Keys(v.Groups))
	pick := func() ident.Group { return groups[mathrand.IntN(len(groups))] }
	write, read := pick(), pick()
	if write == 0 || read == 0 {
		write, read = groups[len(groups)-1], groups[len(groups)-1]
	}
	if _, err := c.deps.Router.GroupCommand(ctx, write, &metadata.Command{Op: metadata.OpGarbageDone, Bucket: ident.New(), Blobs: []ident.ID{ident.New()}}); err != nil && !oerr.Is(err, oerr.NoSuchBucket) {
		return err
	}
	_, err := c.deps.Router.GroupQuery(ctx, read, &metadata.Query{Op: metadata.QueryRepairCount})
	return err
}

// Cluster implements s3.Health: enough of the cluster is there to read and write everything.
func (c *Checker) Cluster(ctx context.Context) error {
	return c.cluster.ask(ctx, c.life, 2*probeTimeout, c.probeCluster)
}

func (c *Checker) probeCluster(ctx context.Context) error {
	v, err := c.deps.Source.Sync(ctx)
	if err != nil {
		return because("the cluster's configuration has no quorum", err)
	}
	if !v.Formed {
		return forming(v)
	}
	if err := c.writable(v); err != nil {
		return err
	}
	for _, g := range slices.Sorted(maps.Keys(v.Groups)) {
		if g == 0 {
			continue
		}
		if _, err := c.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryRepairCount}); err != nil {
			return because(fmt.Sprintf("metadata group %d did not answer", g), err)
		}
	}
	return nil
}

// writable says whether some placement group for new writes has a write quorum of working drives on nodes not known down.
func (c *Checker) writable(v *cluster.View) error {
	for i := range v.PGs {
		up := 0
		for _, id := range v.PGs[i].Drives {
			if d := v.Drives[id]; d != nil && !d.Failed() && c.deps.Alive(d.Node) {
				up++
			}
		}
		if v.PGs[i].Profile == v.Profile && up >= v.PGs[i].Profile.WriteQuorum() {
			return nil
		}
	}
	return &s3.Unwell{Reason: "no placement group has enough drives up to accept a write"}
}
