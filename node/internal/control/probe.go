package control

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/s3"
	"objstore/shard"
)

const (
	probeEvery   = time.Second // answers to /-/ready and /-/cluster, good or bad, are kept this long
	probeTimeout = 3 * time.Second
	probeBytes   = 4 << 10
)

// Probes implements s3.Health, from real operations and from the cluster's condition. The same state
// always gives the same answer.
type Probes struct {
	node                  *Service
	life                  context.Context
	ready, cluster, reads probed
	stop                  probed
}

// NewProbes returns probes whose checks end with ctx.
func NewProbes(ctx context.Context, s *Service) *Probes { return &Probes{node: s, life: ctx} }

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
func (p *Probes) Live(context.Context) error { return nil }

// Serving implements s3.Health: the cluster's format level allows requests.
func (p *Probes) Serving(ctx context.Context) error {
	if err := cluster.RequireServing(ctx, p.node.deps.Source); err != nil {
		return &s3.Unwell{Reason: oerr.Message(err), Err: err}
	}
	return nil
}

// Ready implements s3.Health: a load balancer should send requests to this node. What fails through
// every node alike, such as full drives or a few groups without a quorum, does not count: taking all
// nodes out would also stop the reads and deletes that still work.
func (p *Probes) Ready(ctx context.Context) error {
	return p.ready.ask(ctx, p.life, probeTimeout, p.node.probeReady)
}

// because says why in words that anybody may read; err has the particulars. A reason that is there already stays.
func because(reason string, err error) error {
	if _, ok := errors.AsType[*s3.Unwell](err); ok || err == nil {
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

func (s *Service) probeReady(ctx context.Context) error {
	v := s.deps.Source.View()
	switch {
	case !s.deps.Members.Registered():
		return &s3.Unwell{Reason: "this node is starting: it has not registered with the cluster yet"}
	case v.NeedsFinalize(): // Before it has registered, a node may still be replaying the log of a new cluster.
		return &s3.Unwell{Reason: v.FinalizeAdvice()}
	case !v.Formed:
		return forming(v)
	case s.deps.Clock.Compare().Skewed[s.deps.Self]:
		return &s3.Unwell{Reason: "this node's clock is far from those of most nodes, so it refuses correctly signed requests"}
	}
	if err := s.probeShard(ctx, v); err != nil {
		return because("a shard could not be written", err)
	}
	if err := s.deps.StaleKeys(); err != nil {
		return because("this node has not confirmed its access keys in time", err)
	}
	if err := s.deps.KeyReady(); err != nil {
		return &s3.Unwell{Reason: err.Error()}
	}
	return because("most metadata groups did not answer", s.probeGroups(ctx, v, (len(v.Groups)-1)/2+1))
}

// probeShard writes, syncs and removes a shard on the first drive here that takes writes. A node whose drives are all
// full, fenced or closed still serves requests from the drives of the others.
func (s *Service) probeShard(ctx context.Context, v *cluster.View) error {
	for _, d := range s.deps.Drives.Open() {
		cd := v.Drives[d.Drive]
		if cd == nil || cd.State != cluster.DriveActive {
			continue
		}
		err := s.probeDrive(ctx, cd, v.Epoch)
		if oerr.Is(err, oerr.DriveFull) || oerr.Is(err, oerr.DriveFenced) {
			continue
		}
		return err
	}
	return nil
}

// ProbeDrive writes, syncs and removes a shard on a drive of this node.
func (s *Service) ProbeDrive(ctx context.Context, id ident.Drive) error {
	v := s.deps.Source.View()
	if v.Drives[id] == nil {
		return oerr.Errorf("control.probe", oerr.Unavailable, "drive %d is not in view %d", id, v.Index)
	}
	return s.probeDrive(ctx, v.Drives[id], v.Epoch)
}

func (s *Service) probeDrive(ctx context.Context, d *cluster.Drive, epoch uint64) error {
	buf, err := s.deps.Pool.Get(ctx, probeBytes)
	if err != nil {
		return err
	}
	defer buf.Release()
	_, _ = rand.Read(buf.B) // it never fails
	ref := shard.Ref{Drive: d.ID, Incarnation: d.Incarnation, Epoch: epoch, Blob: ident.New()}
	w, err := s.deps.Store.Create(ctx, shard.Spec{Ref: ref, K: 1, CellSize: probeBytes, Length: probeBytes, BodyLen: probeBytes, Attempt: 1,
		Bucket: ref.Blob, Version: ref.Blob, Key: "probe", Writer: shard.WriterID{Node: s.deps.Self, StartID: s.deps.StartID}})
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
	return s.deps.Store.Delete(ctx, []shard.Ref{ref})[0]
}

// probeGroups reads from all groups that hold objects at once, and returns as soon as enough have answered.
func (s *Service) probeGroups(ctx context.Context, v *cluster.View, enough int) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(v.Groups))
	for g := range v.Groups {
		if g != 0 {
			asking.Go(func() {
				_, err := s.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryRepairCount})
				if err != nil {
					err = fmt.Errorf("group %d: %w", g, err)
				}
				results <- err
			})
		}
	}
	var failure error
	for range len(v.Groups) - 1 {
		if err := <-results; err != nil {
			failure = err
			continue
		}
		enough--
		if enough == 0 {
			return nil
		}
	}
	return failure
}

// Cluster implements s3.Health: enough of the cluster is there to read and write everything.
func (p *Probes) Cluster(ctx context.Context) error {
	return p.cluster.ask(ctx, p.life, 2*probeTimeout, func(ctx context.Context) error { return p.node.probeCluster(ctx, true) })
}

// ClusterReads implements s3.Health: it is Cluster, but passes if only writes fail.
func (p *Probes) ClusterReads(ctx context.Context) error {
	return p.reads.ask(ctx, p.life, 2*probeTimeout, func(ctx context.Context) error { return p.node.probeCluster(ctx, false) })
}

func (s *Service) probeCluster(ctx context.Context, writes bool) error {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return because("the cluster's configuration has no quorum", err)
	}
	if v.NeedsFinalize() {
		return &s3.Unwell{Reason: v.FinalizeAdvice()}
	}
	if !v.Formed {
		return forming(v)
	}
	c := s.recent(ctx, v)
	outage := c.Outage()
	if outage != nil && outage.Kind == admin.KindReads {
		outage = c.WithEmpty(s.emptyProfiles(ctx, v)).Outage()
	}
	if outage != nil && (writes || outage.Kind != admin.KindWrites) {
		return &s3.Unwell{Reason: outage.Text}
	}
	return because("a metadata group did not answer", s.probeGroups(ctx, v, len(v.Groups)-1))
}
