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
	"objstore/cmd/objstore/internal/server/condition"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/retry"
	"objstore/metadata"
)

const (
	spareTimeout = 15 * time.Second // for all that is still to be rebuilt to be looked at
	probeLag     = 10 * time.Second // for every node to notice that another has stopped
	sparePage    = 1000             // rows of one answer
)

// Token implements admin.Node.
func (s *Service) Token(ctx context.Context, ttl time.Duration, replaces string) (admin.Token, error) {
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
		if err := s.awaitReplaceable(ctx, v, old); err != nil {
			return admin.Token{}, err
		}
	}
	if ttl <= 0 {
		ttl = s.deps.TokenTTL
	}
	now := time.Now()
	t, err := cluster.NewJoinToken(ctx, s.deps.Source, now, ttl, old)
	if err != nil {
		return admin.Token{}, err
	}
	return admin.Token{Token: t.Text(), Expires: now.Add(ttl)}, nil
}

// awaitReplaceable is CanReplace with time for the other nodes' probes to notice a node that has just stopped.
func (s *Service) awaitReplaceable(ctx context.Context, v *cluster.View, id ident.Node) error {
	for deadline := time.Now().Add(probeLag); ; {
		err := s.CanReplace(ctx, v, id)
		if !errors.Is(err, condition.ErrStillReached) || time.Now().After(deadline) {
			return err
		}
		if !retry.Pause(ctx, time.Second) {
			return err
		}
	}
}

// CanReplace refuses to give up a node that still answers, or whose drives the other nodes cannot rebuild.
func (s *Service) CanReplace(ctx context.Context, v *cluster.View, id ident.Node) error {
	in := s.gather(ctx, v)
	if _, silent := in.Silent[id]; silent && s.answers(ctx, id) { // a hanging drive can delay its report
		in.Reports = maps.Clone(in.Reports)
		in.Reports[id] = condition.Report{}
	}
	loss, err := condition.New(in).ReplaceNode(id)
	if err != nil {
		return err
	}
	return s.checkQueues(ctx, v, loss)
}

// CanReplaceDrive refuses to give up a drive that the others cannot rebuild.
func (s *Service) CanReplaceDrive(ctx context.Context, v *cluster.View, id ident.Drive) error {
	loss, err := s.observe(ctx, v).ReplaceDrive(id)
	if err != nil {
		return err
	}
	return s.checkQueues(ctx, v, loss)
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
