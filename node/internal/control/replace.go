package control

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
)

const (
	spareTimeout = 15 * time.Second // for all that is still to be rebuilt to be looked at
	probeLag     = 10 * time.Second // for every node to notice that another has stopped
	sparePage    = 1000             // rows of one answer
)

// Token implements server.Cluster.
func (s *Service) Token(ctx context.Context, ttl time.Duration, replaces string) (admin.Token, error) {
	return s.token(ctx, ttl, replaces, false)
}

// AbandonNode implements server.Cluster.
func (s *Service) AbandonNode(ctx context.Context, ttl time.Duration, name string) (admin.Token, error) {
	return s.token(ctx, ttl, name, true)
}

func (s *Service) token(ctx context.Context, ttl time.Duration, replaces string, abandon bool) (admin.Token, error) {
	var old ident.Node
	if replaces != "" {
		v, err := s.deps.Source.Sync(ctx)
		if err != nil {
			return admin.Token{}, oerr.Errorf("admin.token", oerr.KindOf(err), "a node can be replaced only while the cluster map has a quorum; start what is down, or, %s\ncause: %w",
				condition.RecoverHint, err)
		}
		for id, n := range v.Nodes {
			if n.Name == replaces && !n.Removed {
				old = id
			}
		}
		if old == 0 {
			return admin.Token{}, oerr.Errorf("admin.token", oerr.InvalidArgument, "replace: no node is called %q (admin info lists them)", replaces)
		}
		if err := s.awaitReplaceable(ctx, v, old, abandon); err != nil {
			return admin.Token{}, err
		}
	}
	if ttl <= 0 {
		ttl = s.deps.TokenTTL
	}
	now := time.Now()
	create := cluster.NewJoinToken
	if abandon {
		create = cluster.NewAbandoningToken
	}
	t, err := create(ctx, s.deps.Source, now, ttl, old)
	if err != nil {
		return admin.Token{}, err
	}
	if err := s.recordGrowth(ctx); err != nil {
		return admin.Token{}, err
	}
	return admin.Token{Token: t.Text(), Expires: now.Add(ttl)}, nil
}

// awaitReplaceable is CanReplace with time for the other nodes' probes to notice a node that has just stopped.
func (s *Service) awaitReplaceable(ctx context.Context, v *cluster.View, id ident.Node, abandon bool) error {
	for deadline := time.Now().Add(probeLag); ; {
		err := s.CanReplace(ctx, v, id, abandon)
		if !errors.Is(err, condition.ErrStillReached) || time.Now().After(deadline) {
			return err
		}
		if !retry.Pause(ctx, time.Second) {
			return err
		}
	}
}

// CanReplace refuses to give up a node that still answers, or whose drives the other nodes cannot rebuild.
// abandon accepts the latter.
func (s *Service) CanReplace(ctx context.Context, v *cluster.View, id ident.Node, abandon bool) error {
	in := s.gatherData(ctx, v)
	if _, silent := in.Silent[id]; silent && s.answers(ctx, id) { // a hanging drive can delay its report
		in.Reports = maps.Clone(in.Reports)
		in.Reports[id] = condition.Report{}
	}
	c := condition.New(in)
	if abandon {
		return c.AbandonNode(id)
	}
	loss, err := c.ReplaceNode(id)
	if err == nil {
		err = s.checkQueues(ctx, v, loss)
	}
	if errors.As(err, new(condition.NeededError)) {
		return c.ExplainNeededNode(err, id, s.countUnreadable(ctx, v, c))
	}
	return err
}

// CanReplaceDrive refuses to give up a drive that the others cannot rebuild, unless abandon accepts that.
func (s *Service) CanReplaceDrive(ctx context.Context, v *cluster.View, id ident.Drive, abandon bool) error {
	c := condition.New(s.gatherData(ctx, v))
	loss, err := c.ReplaceDrive(id)
	if err == nil {
		err = s.checkQueues(ctx, v, loss)
	}
	switch {
	case !errors.As(err, new(condition.NeededError)):
		return err
	case abandon && !c.Drive(id).Readable: // admin lost does not list what only a readable drive has
		return nil
	}
	return c.ExplainNeededDrive(err, id, s.countUnreadable(ctx, v, c))
}

// checkQueues passes the repair queue of every metadata group to the check, as far as that needs it.
func (s *Service) checkQueues(ctx context.Context, v *cluster.View, loss *condition.Loss) error {
	ctx, cancel := context.WithTimeout(ctx, spareTimeout)
	defer cancel()
	errs := make([]error, len(v.Groups))
	var wg sync.WaitGroup
	for i, g := range slices.Sorted(maps.Keys(v.Groups)) {
		if g != 0 && !loss.Empty() {
			wg.Go(func() { errs[i] = s.checkQueue(ctx, g, loss) })
		}
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func (s *Service) checkQueue(ctx context.Context, g ident.Group, loss *condition.Loss) error {
	for after := ""; ; {
		page, err := s.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryRepair, After: after, Max: sparePage})
		if err != nil {
			return loss.Unchecked(g, err)
		}
		if done, err := loss.CheckRepairs(page.Repairs); done || !page.Truncated {
			return err
		}
		after = page.Next
	}
}
