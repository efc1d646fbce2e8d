package keyrotation

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/parallel"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	confirmTimeout = 12 * time.Second // for all members to save their keys
	resealTime     = 10 * time.Second // of one step; the next continues
	maxOlderKeys   = 1000             // listed in one answer
	maxNamedNodes  = 8                // in one error

	// transferGrace is how long RotateRequest.Now waits for transfers on old connections. The old keys
	// work meanwhile, and one slow upload could otherwise prolong that without limit.
	transferGrace = 30 * time.Second
)

const unsealedReason = "it would store the new keys in plaintext: set OBJ_NODE_KEY_FILE there and restart it, or pass --allow-unsealed"

// ClusterKeys implements server.KeyRotator.
func (s *Service) ClusterKeys(ctx context.Context) (admin.ClusterKeys, error) {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return admin.ClusterKeys{}, oerr.Wrap("keyrotation.status", err)
	}
	return statusOf(v), nil
}

func statusOf(v *cluster.View) admin.ClusterKeys {
	at := func(ms int64) (t time.Time) {
		if ms != 0 {
			t = time.UnixMilli(ms).UTC()
		}
		return t
	}
	r := &v.Rotation
	return admin.ClusterKeys{Generation: r.Generation, Phase: string(r.Phase), Fingerprint: fmt.Sprintf("%x", pki.Fingerprint(v.Secrets().CACert)),
		Began: at(r.Began), SessionsEnd: at(r.SessionsEnd), Finished: at(r.Finished)}
}

// RotateClusterKeys implements server.KeyRotator.
func (s *Service) RotateClusterKeys(ctx context.Context, req admin.RotateRequest) (admin.ClusterKeys, error) {
	const op = "keyrotation.rotate"
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return admin.ClusterKeys{}, oerr.Wrap(op, err)
	}
	waiting, err := s.step(ctx, v, req)
	// After a conflict, another command has taken the step or a node has joined. The caller asks again.
	if err != nil && !oerr.Is(err, oerr.Conflict) {
		return admin.ClusterKeys{}, oerr.Wrap(op, err)
	}
	if v, err = s.deps.Source.Sync(ctx); err != nil {
		return admin.ClusterKeys{}, oerr.Wrap(op, err)
	}
	status := statusOf(v)
	status.Waiting = waiting
	if status.Phase == "" {
		older, targets := v.RevealedSecrets(s.deps.Credentials.Keyring(), s.deps.Now())
		status.OlderTargets = targets
		status.OlderKeyCount = len(older)
		for _, c := range older[:min(len(older), maxOlderKeys)] {
			user := cluster.RootName
			if u := v.Users[c.User]; u != nil {
				user = u.Name
			}
			status.OlderKeys = append(status.OlderKeys, admin.OlderKey{AccessKey: c.AccessKey, User: user})
		}
	}
	return status, nil
}

// step takes the step that follows v, or says what it waits for.
func (s *Service) step(ctx context.Context, v *cluster.View, req admin.RotateRequest) (admin.RotationWait, error) {
	r := &v.Rotation
	usesNew := func(m report) string { return unless(m.Current == r.Generation, "it does not use the new keys yet") }
	switch {
	case r.Phase == "" && (!req.Start || req.From != r.Generation):
		return "", nil
	case r.Phase == "":
		return "", s.begin(ctx, v, req)
	case r.Phase == cluster.PhaseTrust:
		next := s.deps.Credentials.Keyring().Next
		if !isNext(next, v) { // the node that made it may be gone, and nobody uses it yet
			return "", s.begin(ctx, v, req)
		}
		if err := s.distribute(ctx, v, next, req); err != nil {
			return "", err
		}
		return "", s.propose(ctx, v, &cluster.Command{KeyStep: cluster.StepUse, KeyGeneration: r.Next})
	case r.Phase == cluster.PhaseUse && r.SessionsEnd == 0:
		if _, err := s.confirm(ctx, v, request{}, usesNew); err != nil {
			return "", err
		}
		return s.reseal(ctx, v)
	case r.Phase == cluster.PhaseUse:
		if !req.Now && s.deps.Now().UnixMilli() < r.SessionsEnd {
			return admin.WaitSessions, nil
		}
		reports, err := s.confirm(ctx, v, request{Reconnect: true}, usesNew)
		if err != nil {
			return "", err
		}
		busy := slices.ContainsFunc(reports, func(m report) bool { return m.Retiring > 0 })
		if busy && (!req.Now || !s.graceEnded()) {
			return admin.WaitConnections, nil
		}
		return "", s.propose(ctx, v, &cluster.Command{KeyStep: cluster.StepDrop, KeyGeneration: r.Generation})
	}
	if _, err := s.confirm(ctx, v, request{}, func(m report) string {
		return cmp.Or(usesNew(m), unless(!m.HasPrevious, "it still accepts the old keys"))
	}); err != nil {
		return "", err
	}
	return "", s.propose(ctx, v, &cluster.Command{KeyStep: cluster.StepFinish, KeyGeneration: r.Generation})
}

// graceEnded reports whether transferGrace has passed since the members retired their connections. This
// node did so in the same round as the others, whichever node took that step.
func (s *Service) graceEnded() bool {
	retired := s.retiredAt.Load()
	return retired != nil && s.deps.Now().Sub(*retired) >= transferGrace
}

func unless(ok bool, reason string) string {
	if ok {
		return ""
	}
	return reason
}

// begin creates a generation and hands it out, if every member is ready for one.
func (s *Service) begin(ctx context.Context, v *cluster.View, req admin.RotateRequest) error {
	if !v.Formed {
		return oerr.Errorf("keyrotation.begin", oerr.PreconditionFailed, "the cluster is still forming: start its other nodes first")
	}
	if _, err := s.confirm(ctx, v, request{}, func(m report) string { return unless(m.Sealed || req.AllowUnsealed, unsealedReason) }); err != nil {
		return err
	}
	next, err := newGeneration(v, s.deps.Now())
	if err != nil {
		return err
	}
	err = s.propose(ctx, v, &cluster.Command{KeyStep: cluster.StepTrust, KeyGeneration: next.Number, CACert: next.CACert, CAKey: next.CAKey})
	if err != nil {
		return err
	}
	if v = s.deps.Source.View(); !isNext(next, v) {
		return errOvertaken
	}
	return s.distribute(ctx, v, next, req)
}

var errOvertaken = oerr.Errorf("keyrotation.confirm", oerr.Conflict, "another command has changed the rotation")

// newGeneration makes the secrets that all nodes share. Only the new seal key opens its CA key.
func newGeneration(v *cluster.View, now time.Time) (*pki.Generation, error) {
	ca, err := pki.NewCA(v.ClusterID, now)
	if err != nil {
		return nil, err
	}
	key, err := ca.KeyDER()
	if err != nil {
		return nil, err
	}
	g := &pki.Generation{Number: v.Rotation.NextNumber(), CACert: ca.Cert.Raw, SealKey: pki.NewSealKey(), GossipKey: make([]byte, gossipKeySize)}
	rand.Read(g.GossipKey)
	g.CAKey, err = pki.Seal(g.SealKey, v.ClusterID, key)
	return g, err
}

// distribute sends a generation to every member. It is pushed to the members' addresses, so that
// an old certificate alone is not enough to ask for it.
func (s *Service) distribute(ctx context.Context, v *cluster.View, g *pki.Generation, req admin.RotateRequest) error {
	o := &offer{Generation: g.Number, SealKey: g.SealKey, GossipKey: g.GossipKey, AllowUnsealed: req.AllowUnsealed}
	_, err := s.confirm(ctx, v, request{Offer: o}, func(m report) string { return unless(m.Next == g.Number, "it has not accepted the new keys") })
	return err
}

func (s *Service) reseal(ctx context.Context, v *cluster.View) (admin.RotationWait, error) {
	batches, cancel := context.WithTimeout(ctx, resealTime)
	defer cancel()
	if err := cluster.Reseal(batches, s.deps.Source, s.deps.Credentials); err != nil {
		if batches.Err() != nil && ctx.Err() == nil {
			return admin.WaitReseal, nil
		}
		return "", err
	}
	return "", s.propose(ctx, v, &cluster.Command{KeyStep: cluster.StepWait, KeyGeneration: v.Rotation.Generation})
}

// propose commits a step, unless the cluster has gained a member since v.
func (s *Service) propose(ctx context.Context, v *cluster.View, cmd *cluster.Command) error {
	cmd.Op = cluster.OpRotateKeys
	cmd.RequestID = ident.New()
	cmd.LastNode = slices.Max(slices.Collect(maps.Keys(v.Nodes)))
	res, err := s.deps.Source.Exec(ctx, cmd)
	if err = cmp.Or(err, res.Err()); err == nil {
		s.deps.Log.Info("key rotation advanced", "step", cmd.KeyStep, "generation", cmd.KeyGeneration)
	}
	return err
}

// confirm sends req to every member of v. It fails unless all answer, and objection finds nothing in any report.
func (s *Service) confirm(ctx context.Context, v *cluster.View, req request, objection func(report) string) ([]report, error) {
	req.Index = v.Index
	body, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	members := slices.DeleteFunc(v.Members(), v.Excluded)
	reports, errs := make([]report, len(members)), make([]error, len(members))
	calls, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	parallel.For(len(members), len(members), func(i int) {
		var raw []byte
		if raw, errs[i] = s.deps.Caller.Call(calls, members[i], wire.MethodKeyRotation, body); errs[i] == nil {
			reports[i], errs[i] = decode[report](raw)
		}
		if errs[i] == nil && objection(reports[i]) != "" {
			errs[i] = oerr.Errorf("keyrotation.confirm", oerr.PreconditionFailed, "%s", objection(reports[i]))
		}
	})
	if errors.Join(errs...) == nil {
		return reports, nil
	}
	if now, err := s.deps.Source.Sync(ctx); err == nil && !samePhase(&now.Rotation, &v.Rotation) {
		return nil, errOvertaken
	}
	return nil, blocked(v, members, errs)
}

func samePhase(a, b *cluster.KeyRotation) bool {
	return a.Phase == b.Phase && a.Generation == b.Generation && a.Next == b.Next
}

// blocked names the members that keep a rotation from its next step.
func blocked(v *cluster.View, members []ident.Node, errs []error) error {
	var causes []string
	advice := "Then run the command again."
	for i, err := range errs {
		if err == nil {
			continue
		}
		causes = append(causes, fmt.Sprintf("node %s: %s", v.Nodes[members[i]].Name, oerr.StripOps(oerr.Message(err))))
		if !oerr.Is(err, oerr.PreconditionFailed) {
			advice = "Every node must take part: start it, or replace or remove a node that will not return. Then run the command again."
		}
	}
	if more := len(causes) - maxNamedNodes; more > 0 {
		causes = append(causes[:maxNamedNodes], fmt.Sprintf("and %d more", more))
	}
	state := "the key rotation has not begun"
	if v.Rotation.Phase != "" {
		state = fmt.Sprintf("the key rotation stays in phase %s", v.Rotation.Phase)
	}
	return oerr.Errorf("keyrotation.confirm", oerr.PreconditionFailed, "%s:\n  %s\n%s", state, strings.Join(causes, "\n  "), advice)
}
