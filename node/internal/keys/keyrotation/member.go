package keyrotation

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	followInterval = time.Second
	maxFollowPause = time.Minute // after failures
	gossipKeySize  = 32
)

// Run follows group 0 until ctx ends, so that a node catches up without a coordinator.
func (s *Service) Run(ctx context.Context) {
	for pause := followInterval; retry.Pause(ctx, cadence.Align(pause)); {
		if _, err := s.settle(ctx, request{}); err != nil && ctx.Err() == nil {
			s.deps.Log.Warn("could not update this node's cluster keys; retrying", "error", err)
			pause = retry.Next(pause, followInterval, maxFollowPause)
		} else {
			pause = followInterval
		}
	}
}

func (s *Service) handle(ctx context.Context, _ wire.Peer, raw []byte) ([]byte, error) {
	req, err := decode[request](raw)
	if err != nil {
		return nil, err
	}
	if req.Offer != nil || s.deps.Source.View().Index < req.Index { // an offer may replace Next, so it must not be outdated
		if _, err := s.deps.Source.Sync(ctx); err != nil {
			return nil, err
		}
	}
	r, err := s.settle(ctx, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(r)
}

// settle brings the keyring up to date, and reports it once it is durable.
//
// The keyring takes effect before it is saved. That is safe: a crash returns the node to the previous
// step, and the other nodes accept that until this report has been given.
func (s *Service) settle(ctx context.Context, req request) (report, error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return report{}, oerr.Errorf("keyrotation.settle", oerr.Unavailable, "still saving its keys: %w", ctx.Err())
	}
	v, creds := s.deps.Source.View(), s.deps.Credentials
	before := creds.Keyring()
	if req.Offer != nil || !reflect.DeepEqual(follow(before, v), before) {
		err := creds.UpdateKeyring(func(k pki.Keyring) (pki.Keyring, error) { return s.accept(follow(k, v), v, req.Offer) })
		if err != nil {
			return report{}, err
		}
	}
	k := creds.Keyring()
	if k.Rotated() && !reflect.DeepEqual(k, before) {
		s.unsaved = true
		s.stale = s.stale || (k.Previous == nil && (before.Previous != nil || before.Current.Number != k.Current.Number))
		s.deps.Log.Info("cluster keys changed", "generation", k.Current.Number, "accepted", fmt.Sprint(k.Accepted()))
	}
	if err := s.commit(ctx, k); err != nil {
		return report{}, err
	}
	if k.Current.Number < v.Rotation.Generation {
		return report{}, oerr.Errorf("keyrotation.settle", oerr.PreconditionFailed,
			"its data folders have key generation %d, but the cluster uses %d: start it with all its folders, or replace it",
			k.Current.Number, v.Rotation.Generation)
	}
	r := report{Current: k.Current.Number, HasPrevious: k.Previous != nil, Sealed: creds.Sealed()}
	if isNext(k.Next, v) {
		r.Next = k.Next.Number
	}
	if req.Reconnect {
		if s.retired != r.Current {
			s.retired = r.Current
			s.retiredAt.Store(new(s.deps.Now()))
			s.deps.Connections.RetireConnections()
		}
		r.Retiring = s.deps.Connections.CloseRetired()
	}
	return r, nil
}

// commit passes a changed keyring on to gossip, the connections and the data folders.
func (s *Service) commit(ctx context.Context, k pki.Keyring) error {
	if !s.unsaved {
		return nil
	}
	if err := s.deps.SetGossipKeys(k.GossipKeys()); err != nil {
		return err
	}
	if s.stale {
		if err := s.deps.Connections.CloseRefused(ctx); err != nil {
			return err
		}
		s.stale = false
	}
	if err := s.deps.Save(ctx); err != nil {
		return fmt.Errorf("cannot save %s: %w", pki.CredentialsFile, err)
	}
	s.unsaved = false
	return nil
}

// follow returns k after the steps that v has decided. It only goes forward, so a view that is
// behind changes nothing.
func follow(k pki.Keyring, v *cluster.View) pki.Keyring {
	r, secrets := &v.Rotation, v.Secrets()
	if next := k.Next; next != nil && next.Number <= r.Generation {
		k.Next = nil
		if bytes.Equal(next.CACert, secrets.CACert) {
			k.Current, k.Previous = *next, k.Current.Replaced()
		}
	}
	if r.Generation == 0 || k.Current.Number != r.Generation {
		return k
	}
	if len(r.FormerCAs) > 0 {
		k.FormerCAs = r.Certificates()
	}
	if r.Phase != cluster.PhaseUse {
		k.Previous = nil
	}
	return k
}

// isNext reports whether g is the generation that group 0 is waiting for. Its number would not tell:
// a group 0 that was restored from a backup hands out numbers again.
func isNext(g *pki.Generation, v *cluster.View) bool {
	return g != nil && cluster.Bytes(g.CACert) == v.Rotation.NextCACert
}

// accept adds an offered generation to k, with a new private key for this node. It ignores an offer
// that k has already, or that group 0 is not waiting for.
func (s *Service) accept(k pki.Keyring, v *cluster.View, o *offer) (pki.Keyring, error) {
	const op = "keyrotation.accept"
	r := &v.Rotation
	if o == nil || r.Phase != cluster.PhaseTrust || o.Generation != r.Next || k.Current.Number != r.Generation || isNext(k.Next, v) {
		return k, nil
	}
	if !s.deps.Credentials.Sealed() && !o.AllowUnsealed {
		return k, oerr.Errorf(op, oerr.PreconditionFailed, "%s", unsealedReason)
	}
	if len(o.GossipKey) != gossipKeySize {
		return k, oerr.Errorf(op, oerr.InvalidArgument, "gossip key of %d bytes, expected %d", len(o.GossipKey), gossipKeySize)
	}
	next := &pki.Generation{Number: r.Next, CACert: []byte(r.NextCACert), CAKey: []byte(r.NextCAKey), SealKey: o.SealKey, GossipKey: o.GossipKey}
	key, err := pki.Unseal(next.SealKey, v.ClusterID, next.CAKey)
	if err != nil {
		return k, oerr.Wrap(op, err)
	}
	ca, err := pki.ParseCA(v.ClusterID, next.CACert, key)
	if err != nil {
		return k, oerr.Wrap(op, err)
	}
	if err := checkClock(ca, s.deps.Now()); err != nil {
		return k, err
	}
	if next.Cert, next.Key, err = ca.NewNodeKey(s.deps.Credentials.Node, s.deps.Now()); err != nil {
		return k, oerr.Wrap(op, err)
	}
	k.Next = next
	return k, nil
}

// checkClock refuses a CA that this node would take for invalid. Using it would cut the node off.
func checkClock(ca *pki.CA, now time.Time) error {
	if now.Before(ca.Cert.NotBefore) || now.After(ca.Cert.NotAfter) {
		return oerr.Errorf("keyrotation.accept", oerr.PreconditionFailed,
			"its clock shows %s, but the new CA is valid from %s: correct the clocks, and run the command against this node",
			now.UTC().Format(time.RFC3339), ca.Cert.NotBefore.UTC().Format(time.RFC3339))
	}
	return nil
}
