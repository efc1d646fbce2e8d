package target

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/cluster"
	"objstore/internal/base/plural"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	op = "target.manage"

	checkTimeout    = 15 * time.Second // half of an admin request's time
	maxNamedBuckets = 20               // in an error
)

var _ server.TargetManager = (*Registry)(nil)

// Targets implements server.TargetManager.
func (r *Registry) Targets(ctx context.Context) (admin.TargetList, error) {
	v, err := r.deps.Source.Sync(ctx)
	if err != nil {
		return nil, err
	}
	list := admin.TargetList{}
	for _, name := range slices.Sorted(maps.Keys(v.Targets)) {
		list = append(list, r.describe(v, v.Targets[name]))
	}
	return list, nil
}

// AddTarget implements server.TargetManager.
func (r *Registry) AddTarget(ctx context.Context, name string, req admin.TargetRequest) (admin.Target, error) {
	v, err := r.deps.Source.Sync(ctx)
	if err != nil {
		return admin.Target{}, err
	}
	return r.put(ctx, v, draft{Name: cluster.FoldName(name), Kind: arn.Kind(req.Kind)}, req)
}

// UpdateTarget implements server.TargetManager.
func (r *Registry) UpdateTarget(ctx context.Context, name string, req admin.TargetRequest) (admin.Target, error) {
	v, t, err := r.find(ctx, name)
	if err != nil {
		return admin.Target{}, err
	}
	s, err := r.unseal(v, t)
	if replaced := oerr.Is(err, oerr.PreconditionFailed) && req.URL != ""; err != nil && !replaced {
		return admin.Target{}, err
	}
	return r.put(ctx, v, draft{*t, s}, req)
}

// put edits, checks and stores a target. Group 0 refuses it if another change came in between, so
// what is stored is what was checked.
func (r *Registry) put(ctx context.Context, v *cluster.View, d draft, req admin.TargetRequest) (admin.Target, error) {
	before := d.secret
	if err := d.edit(v, req); err != nil {
		return admin.Target{}, oerr.E(op, oerr.InvalidArgument, err)
	}
	if err := r.seal(v, &d, before); err != nil {
		return admin.Target{}, err
	}
	if err := v.CheckTarget(&d.Target); err != nil {
		return admin.Target{}, err
	}
	result := r.describe(v, &d.Target)
	// Revoking a grant or lowering the rate must work while the target is down.
	if !req.NoCheck && (req.URL != "" || req.Subject != "" || req.Region != nil || req.CA != nil || req.Key != nil) {
		if err := r.check(ctx, &d.Target, d.secret); err != nil {
			return admin.Target{}, fmt.Errorf("%w (nothing was saved; --no-check skips this check)", err)
		}
		result.CheckedBy = r.deps.NodeName
	}
	if req.URL != "" || req.Key != nil {
		result.Warnings = append(result.Warnings, d.plaintextWarnings()...)
	}
	return result, r.exec(ctx, cluster.OpPutTarget, &d.Target)
}

func (r *Registry) seal(v *cluster.View, d *draft, before secret) error {
	keys := r.deps.Keys().Current
	if d.secret != before || d.Sealed == "" {
		d.SecretID = ident.New()
	}
	if d.secret.credentials != before.credentials {
		d.CreatedUnder = keys.Number
	}
	text, err := json.Marshal(d.secret)
	if err != nil {
		return err
	}
	return d.Seal(keys, v.ClusterID, cluster.SecretString(text))
}

func (d *draft) plaintextWarnings() []string {
	switch {
	case !strings.HasPrefix(d.URL, "http:"):
	case d.Kind == arn.S3:
		return []string{"with http://, objects cross the network in plaintext, and encrypted objects are not replicated"}
	case d.secret.credentials != credentials{}:
		return []string{"with http://, the credentials cross the network in plaintext"}
	}
	return nil
}

// CheckTarget implements server.TargetManager.
func (r *Registry) CheckTarget(ctx context.Context, name string) (admin.Target, error) {
	v, t, err := r.find(ctx, name)
	if err != nil {
		return admin.Target{}, err
	}
	s, err := r.unseal(v, t)
	if err != nil {
		return admin.Target{}, err
	}
	result := r.describe(v, t)
	result.CheckedBy = r.deps.NodeName
	return result, r.check(ctx, t, s)
}

// check hides the kind of the failure. A target's 403 or 503 must not pass for this cluster's own,
// which would be audited as a denial or retried on every node.
func (r *Registry) check(ctx context.Context, t *cluster.Target, s secret) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	e := endpointOf(t, s)
	if err := checkNamingDNS(ctx, r.deps.Checks[t.Kind], e); err != nil {
		return oerr.Errorf(op, oerr.PreconditionFailed, "node %s cannot use %s: %s", r.deps.NodeName, t.URL, oerr.Message(e.Explain(err)))
	}
	return nil
}

// RemoveTarget implements server.TargetManager. Rules are in other Raft groups, so one that is set
// during the call is left without its target, as after force.
func (r *Registry) RemoveTarget(ctx context.Context, name string, force bool) error {
	_, t, err := r.find(ctx, name)
	if err == nil && !force {
		err = r.checkUnused(ctx, t.Name)
	}
	if err != nil {
		return err
	}
	return r.exec(ctx, cluster.OpDeleteTarget, &cluster.Target{Name: t.Name})
}

func (r *Registry) checkUnused(ctx context.Context, name string) error {
	buckets, err := r.deps.Buckets(ctx, name)
	if err != nil {
		return oerr.Errorf(op, oerr.PreconditionFailed, "cannot tell whether buckets use target %s: %w; try again, or pass --force", name, err)
	}
	if len(buckets) == 0 {
		return nil
	}
	names := strings.Join(buckets[:min(len(buckets), maxNamedBuckets)], ", ")
	if len(buckets) > maxNamedBuckets {
		names += ", ..."
	}
	return oerr.Errorf(op, oerr.Conflict, "target %s is used by %s (%s): %s, or pass --force to stop their deliveries",
		name, plural.Count(len(buckets), "bucket"), names, removalAdvice(buckets))
}

// removalAdvice says how to end the buckets' use of a target. A deleted bucket has no rule to remove.
func removalAdvice(buckets []string) string {
	deleted := func(name string) bool { return strings.HasSuffix(name, " (deleted)") }
	var steps []string
	if slices.ContainsFunc(buckets, func(name string) bool { return !deleted(name) }) {
		steps = append(steps, "remove the rules that name it")
	}
	if slices.ContainsFunc(buckets, deleted) {
		steps = append(steps, "wait until the events of deleted buckets are sent or expire (at most a day)")
	}
	return strings.Join(steps, " and ")
}

// find returns the target with a name or ARN, as of the call.
func (r *Registry) find(ctx context.Context, ref string) (*cluster.View, *cluster.Target, error) {
	name, _, err := arn.Parse(ref)
	if err != nil {
		return nil, nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	v, err := r.deps.Source.Sync(ctx)
	if err != nil {
		return nil, nil, err
	}
	t, err := v.Target(name)
	return v, t, err
}

func (r *Registry) exec(ctx context.Context, command cluster.Op, t *cluster.Target) error {
	_, err := cluster.Exec(ctx, r.deps.Source, &cluster.Command{Op: command, Target: t})
	return err
}

func (r *Registry) describe(v *cluster.View, t *cluster.Target) admin.Target {
	s, err := r.unseal(v, t)
	out := admin.Target{Name: t.Name, Kind: string(t.Kind), ARN: t.ARN(), URL: t.URL, Region: t.Region,
		BytesPerSecond: t.BytesPerSec, Subject: t.Subject, Auth: s.method(), AccessKey: s.AccessKey, Users: []string{}}
	if err != nil {
		out.Auth, out.Warnings = "unknown", []string{oerr.Message(err)}
	}
	if s.Path != "" {
		out.URL += hiddenPath
	}
	if t.CA != "" {
		out.CASHA256 = fmt.Sprintf("%x", sha256.Sum256([]byte(t.CA)))
	}
	for _, id := range t.Users {
		if u := v.UsersByID[id]; u != nil {
			out.Users = append(out.Users, u.Name)
		}
	}
	slices.Sort(out.Users)
	return out
}
