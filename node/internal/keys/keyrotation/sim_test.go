package keyrotation

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// durableKeys is durable, without checking the same signatures again and again.
func (n *member) durableKeys() pki.Keyring {
	if files := string(n.folders[0]) + string(n.folders[1]); files != n.decodedFrom {
		n.decoded, n.decodedFrom = n.durable().Keyring(), files
	}
	return n.decoded
}

// checkInvariants fails unless the members could work together, whichever of them restarts now.
func (r *rig) checkInvariants() {
	r.t.Helper()
	var states []pki.Keyring
	for _, n := range r.members() {
		states = append(states, n.durableKeys())
		if !n.down {
			states = append(states, n.creds.Keyring())
			if !slices.EqualFunc(n.gossip, n.creds.Keyring().GossipKeys(), bytes.Equal) {
				r.t.Fatalf("node %d gossips with other keys than it has", n.id)
			}
		}
	}
	v := r.view()
	for _, k := range states {
		for _, other := range states {
			used := other.Current
			if g := k.Find(used.Number); g == nil || !bytes.Equal(g.CACert, used.CACert) || !bytes.Equal(g.GossipKey, used.GossipKey) {
				r.t.Fatalf("in phase %q a node uses %v, but another accepts only %v", v.Rotation.Phase, used, k.Accepted())
			}
		}
		for name, want := range r.secrets {
			if got, err := v.Keys[name].OpenSecretWith(k, v.ClusterID); err != nil || string(got) != want {
				r.t.Fatalf("in phase %q a node with %v reads a wrong secret of %s (%v)", v.Rotation.Phase, k.Accepted(), name, err)
			}
		}
	}
}

// checkRevealsNothingNew fails if the keys of an old drive and the whole log reveal a later secret.
func (r *rig) checkRevealsNothingNew(old pki.Keyring) {
	r.t.Helper()
	v, current := r.view(), r.members()[0].creds.Keyring().Current
	listed, _ := v.RevealedSecrets(r.members()[0].creds.Keyring(), time.Time{})
	for _, cmd := range r.log[1:] {
		data, err := cmd.Encode()
		must(r.t, err)
		for _, secret := range [][]byte{current.SealKey, current.GossipKey} {
			if text, _ := cluster.Bytes(secret).MarshalText(); bytes.Contains(data, text) {
				r.t.Fatalf("%s holds a new key", cmd)
			}
		}
		if _, err := pki.Unseal(old.Current.SealKey, v.ClusterID, cmd.CAKey); err == nil {
			r.t.Fatalf("the old seal key opens the CA key in %s", cmd)
		}
		if cmd.IAM == nil || cmd.IAM.Key == nil {
			continue
		}
		logged := &cluster.Credential{AccessKey: cmd.IAM.Key.AccessKey, Sealed: cmd.IAM.Key.Sealed}
		if secret, err := logged.OpenSecretWith(old, v.ClusterID); err == nil && r.secrets[logged.AccessKey] == string(secret) &&
			!slices.Contains(listed, v.Keys[logged.AccessKey]) {
			r.t.Fatalf("the old seal key reveals access key %s, which is not listed", logged.AccessKey)
		}
	}
}

// simulation takes random actions. Each node has its own source of faults, so a seed repeats a run.
type simulation struct {
	*rig
	rnd     *rand.Rand
	delayed []func() error // proposals of access keys
	tokens  []pki.Token
}

func (s *simulation) act(faults func(*member, string) bool) {
	n := s.members()[s.rnd.IntN(len(s.nodes))]
	if n.down {
		if len(s.nodes) > 2 && s.rnd.IntN(8) == 0 {
			s.remove(n)
		} else {
			n.start()
		}
		return
	}
	name := fmt.Sprint("key", s.rnd.IntN(6))
	switch action := s.rnd.IntN(20); {
	case action < 9:
		s.fault = faults
		if _, err := s.step(n); err != nil && !oerr.Is(err, oerr.Unavailable) && !strings.Contains(err.Error(), "the node is down") {
			s.t.Fatal(err)
		}
	case action < 11:
		s.fault = faults
		_, _ = n.settle(s.t.Context(), request{}) // on a view that may be far behind
	case action == 11:
		n.view, n.saved = s.view(), n.view
	case action == 12:
		n.down = true
	case action < 15:
		s.delayed = append(s.delayed, s.newKey(n, name))
	case action < 17 && len(s.delayed) > 0:
		_ = s.delayed[0]() // it may exist, or be too late
		s.delayed = s.delayed[1:]
	case action == 17:
		s.deleteKey(name)
	case action == 18:
		s.tokens = append(s.tokens, s.token(n))
	case len(s.tokens) > 0 && len(s.nodes) < 4:
		if err := s.join(n, s.tokens[len(s.tokens)-1]); err != nil && !oerr.Is(err, oerr.PermissionDenied) {
			s.t.Fatal(err)
		}
	}
	s.fault = nil
}

func TestRotationsSurviveCrashesJoinsAndNewKeys(t *testing.T) {
	seeds := uint64(24)
	if testing.Short() {
		seeds = 6
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			s := &simulation{rig: newRig(t, 3), rnd: rand.New(rand.NewPCG(seed, 0))}
			first := s.nodes[1].creds.Keyring()
			var dice [128]*rand.Rand
			for id := range dice {
				dice[id] = rand.New(rand.NewPCG(seed, uint64(id)+1))
			}
			for range 80 {
				s.act(func(n *member, point string) bool {
					odds := map[string]int{"folder absent": 3, "after rotate_keys": 5}[point]
					if odds == 0 {
						odds = 30
					}
					return dice[n.id].IntN(odds) == 0
				})
				s.checkInvariants()
			}
			for _, n := range s.members() {
				n.start()
			}
			for i := 0; s.view().Rotation.Phase != "" || s.view().Rotation.Generation == 0; i++ {
				s.steps(1)
				if i == 5 {
					t.Fatalf("with all nodes running, the rotation stays in phase %q", s.view().Rotation.Phase)
				}
				s.checkInvariants()
			}
			s.checkConverged()
			s.checkRevealsNothingNew(first)
		})
	}
}

// checkConverged fails unless every folder gets the generation in use, and no other.
func (r *rig) checkConverged() {
	r.t.Helper()
	v, keys := r.view(), map[string]ident.Node{}
	for _, n := range r.members() {
		n.start()
		_, err := n.Sync(r.t.Context())
		must(r.t, err)
		_, err = n.settle(r.t.Context(), request{})
		must(r.t, err)
		for _, file := range n.folders {
			c, err := pki.DecodeCredentials(file)
			must(r.t, err)
			k := c.Keyring()
			if len(k.Accepted()) != 1 || !bytes.Equal(k.Current.CACert, v.Secrets().CACert) || len(k.FormerCAs) != len(v.Rotation.FormerCAs) {
				r.t.Fatalf("a folder of node %d has %v and %d former CAs, expected only generation %d", n.id, k.Accepted(), len(k.FormerCAs), v.Rotation.Generation)
			}
			keys[string(k.Current.Key)] = n.id
		}
	}
	if len(keys) != len(r.nodes) || v.NeedsReseal() {
		r.t.Fatalf("%d nodes have %d private keys; NeedsReseal is %t", len(r.nodes), len(keys), v.NeedsReseal())
	}
}
