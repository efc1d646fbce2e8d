package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"objstore/cluster"
	"objstore/internal/base/parallel"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
)

// Apply carries out the plan. Each round ends on every node before the next begins, so that:
//
//   - no node can start once any replica has changed;
//   - group 0 records each group's source before the group changes, for a later run to find;
//   - no replica is destroyed before its group's new replica is durable.
//
// progress receives a line for each round. region goes into the saved root credential.
func (p *Plan) Apply(ctx context.Context, region string, progress func(string)) error {
	if err := errors.Join(p.checkSilent(ctx, p.view), p.round(ctx, stepCheck)); err != nil {
		return fmt.Errorf("%w\nnothing was changed", err)
	}
	send := func(s step) func() error { return func() error { return p.round(ctx, s) } }
	for _, r := range []struct {
		what string
		run  func() error
	}{
		{"marking the data folders", send(stepBegin)},
		{"writing group 0", send(stepConfig)},
		{"restarting groups from surviving replicas", send(stepGroups)},
		{"restoring the other groups", func() error { return p.self.restore(p.groups) }},
		{"removing outdated replicas", send(stepCleanUp)},
		{"releasing the data folders", func() error { return errors.Join(p.saveRootCredential(region), p.round(ctx, stepFinish)) }},
	} {
		progress(r.what)
		if err := errors.Join(r.run(), ctx.Err()); err != nil {
			return fmt.Errorf("%s: %w\nthe recovery is not complete: fix the cause and run the same commands again", r.what, err)
		}
	}
	_ = p.round(ctx, stepExit) // a node may exit before its reply is sent
	return nil
}

// round runs a step on all survivors at once.
func (p *Plan) round(ctx context.Context, s step) error {
	errs := make([]error, len(p.survivors))
	parallel.For(len(p.survivors), len(p.survivors), func(i int) {
		to := p.survivors[i]
		if _, err := to.do(ctx, p.request(s, to)); err != nil {
			errs[i] = fmt.Errorf("node %s: %w", to.Name, err)
		}
	})
	return errors.Join(errs...)
}

// request returns one node's part of a step.
func (p *Plan) request(s step, to *survivor) *request {
	req := &request{Step: s, Session: to.Session}
	switch s {
	case stepConfig:
		g := &p.groups[0]
		i := slices.IndexFunc(g.members, func(r cluster.Replica) bool { return r.Node == to.Node })
		req.Restarts = []host.Restart{g.restart(i)}
		req.Rows = p.rows
		req.Changes = p.changes
	case stepGroups:
		for _, g := range p.groups[1:] {
			switch {
			case g.source != cluster.SourceSurvivor || g.best.on != to:
			case g.best.SetAside != "":
				req.Salvage = append(req.Salvage, salvage{g.restart(0), g.best.SetAside})
			default:
				req.Restarts = append(req.Restarts, g.restart(0))
			}
		}
	case stepCleanUp:
		for _, g := range p.groups {
			for _, r := range g.held {
				drive := host.ReplicaDrive(r.Replica)
				stays := slices.ContainsFunc(g.members, func(m cluster.Replica) bool { return m.ID == r.Replica || (g.restarted() && m.Drive == drive) })
				if r.on == to && !stays && r.SetAside == "" {
					req.Destroy = append(req.Destroy, replicaRef{g.ID, drive})
				}
			}
		}
	case stepFinish:
		req.Recovery, req.Seeds = folder.Recovery{Began: p.record.Began, Exclusion: p.record.Exclusion}, folder.SeedsOf(p.view, to.Node)
	default:
	}
	return req
}

// saveRootCredential gives the coordinator the file that admin commands need. Only the cluster's first node had it, and its key
// is not in a map from before a rotation. The operator may have no other key, so a file with an invalid key is replaced.
func (p *Plan) saveRootCredential(region string) error {
	keys := slices.DeleteFunc(p.view.KeysOf(""), func(c *cluster.Credential) bool { return c.Disabled })
	if len(keys) == 0 {
		return errors.New("the cluster map has no enabled root key")
	}
	newest := slices.MaxFunc(keys, func(a, b *cluster.Credential) int { return cmp.Compare(a.Created, b.Created) })
	secret, err := newest.OpenSecretWith(p.self.creds.Keyring(), p.view.ClusterID)
	if err != nil {
		return err
	}
	key := p.self.creds.NodeKey()
	for _, f := range p.self.folders {
		saved, unread := folder.ReadRootCredential(f.Dir, key)
		isSaved := func(c *cluster.Credential) bool {
			its, err := c.OpenSecretWith(p.self.creds.Keyring(), p.view.ClusterID)
			return err == nil && c.AccessKey == saved.AccessKey && string(its) == saved.SecretKey
		}
		if unread == nil && slices.ContainsFunc(keys, isSaved) {
			continue
		}
		root := folder.RootCredential{AccessKey: newest.AccessKey, SecretKey: string(secret), Region: cmp.Or(saved.Region, region)}
		if err := folder.WriteSecret(f.Dir, folder.RootCredentialFile, root, key); err != nil {
			return err
		}
	}
	return nil
}
