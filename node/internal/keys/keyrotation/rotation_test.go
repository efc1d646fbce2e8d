package keyrotation

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/iam"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func wantError(t *testing.T, err error, kind oerr.Kind, texts ...string) {
	t.Helper()
	if !oerr.Is(err, kind) || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(err.Error(), text) }) {
		t.Fatalf("got error %v, want kind %v with %q", err, kind, texts)
	}
}

func (r *rig) wantPhase(phase cluster.KeyPhase) {
	r.t.Helper()
	if got := r.view().Rotation.Phase; got != phase {
		r.t.Fatalf("the phase is %q, want %q", got, phase)
	}
}

// accepts returns what one node says to the certificate of another.
func accepts(t *testing.T, node, peer *pki.Credentials) error {
	cs := tls.ConnectionState{HandshakeComplete: true, NegotiatedProtocol: pki.ProtoRPC}
	for _, der := range peer.ClientConfig(node.Node, pki.ProtoRPC).Certificates[0].Certificate {
		cert, err := x509.ParseCertificate(der)
		must(t, err)
		cs.PeerCertificates = append(cs.PeerCertificates, cert)
	}
	_, err := node.PeerOf(cs)
	return err
}

func TestOldCertificatesAndSessionsWorkUntilTheDrop(t *testing.T) {
	r := newRig(t, 2)
	n := r.nodes[1]
	authority := iam.New(iam.Config{Source: n, Keys: n.creds.Keyring})
	newSession := func() (use func() error) {
		root, err := authority.Identify(t.Context(), "root", "")
		must(t, err)
		s, err := authority.NewSession(t.Context(), root, &iam.SessionRequest{})
		must(t, err)
		return func() error {
			_, err := authority.Identify(t.Context(), s.AccessKey, string(s.Token))
			return err
		}
	}
	for round := range 2 {
		copied, oldSession := r.nodes[2].durable(), newSession()
		for range 3 {
			r.steps(1)
			must(t, accepts(t, n.creds, copied))
			must(t, oldSession())
		}
		session := newSession()
		keys := r.steps(2)
		wantError(t, accepts(t, n.creds, copied), oerr.PermissionDenied, "before a key rotation")
		wantError(t, oldSession(), oerr.PermissionDenied, "session token")
		must(t, accepts(t, n.creds, r.nodes[2].creds))
		must(t, session())
		if keys.Phase != "" || keys.Generation != uint32(round+1) || n.refused != round+1 || len(n.creds.Keyring().FormerCAs) != round+1 {
			t.Fatalf("after rotation %d: %+v, and old connections were closed %d times", round+1, keys, n.refused)
		}
	}
}

func TestTheDropWaitsForSessionsAndTransfers(t *testing.T) {
	if cluster.SessionWait < iam.MaxSession {
		t.Fatal("a session can outlast the wait")
	}
	r := newRig(t, 2)
	r.steps(3)
	for _, c := range []struct {
		after    time.Duration
		retiring int
		waiting  admin.RotationWait
		phase    cluster.KeyPhase
	}{
		{cluster.SessionWait - time.Second, 0, admin.WaitSessions, cluster.PhaseUse},
		{time.Second, 1, admin.WaitConnections, cluster.PhaseUse},
		{0, 0, "", cluster.PhaseDrop},
		{0, 0, "", ""},
		{0, 0, "", ""}, // a repeated request begins no second rotation
	} {
		r.now, r.nodes[2].retiring = r.now.Add(c.after), c.retiring
		keys, err := r.nodes[1].RotateClusterKeys(t.Context(), admin.RotateRequest{Start: true, AllowUnsealed: true})
		must(t, err)
		r.wantPhase(c.phase)
		if keys.Waiting != c.waiting {
			t.Fatalf("waiting for %q, want %q", keys.Waiting, c.waiting)
		}
	}
}

func TestOnlyNowLimitsTheWaitForTransfers(t *testing.T) {
	r := newRig(t, 3)
	r.nodes[3].retiring = 1
	for generation := range uint32(2) { // each rotation has a grace period of its own
		r.steps(3)
		r.now = r.now.Add(cluster.SessionWait) // the period begins when the connections are retired
		for _, c := range []struct {
			after   time.Duration
			via     ident.Node
			now     bool
			waiting admin.RotationWait
			phase   cluster.KeyPhase
		}{
			{0, 1, true, admin.WaitConnections, cluster.PhaseUse},
			{29 * time.Second, 1, true, admin.WaitConnections, cluster.PhaseUse},
			{time.Second, 1, false, admin.WaitConnections, cluster.PhaseUse},
			{0, 2, true, "", cluster.PhaseDrop},
			{0, 2, true, "", ""},
		} {
			r.now = r.now.Add(c.after)
			keys, err := r.nodes[c.via].RotateClusterKeys(t.Context(), admin.RotateRequest{Now: c.now, AllowUnsealed: true})
			must(t, err)
			if keys.Waiting != c.waiting || keys.Phase != string(c.phase) {
				t.Fatalf("rotation %d, %+v: waiting for %q in phase %q", generation+1, c, keys.Waiting, keys.Phase)
			}
		}
	}
}

func TestEveryStepWaitsForADeadNodeUntilItIsRemoved(t *testing.T) {
	for done := range 5 {
		r := newRig(t, 3)
		r.steps(done)
		before := r.view().Index
		r.nodes[3].down = true
		_, err := r.step(r.nodes[1])
		wantError(t, err, oerr.PreconditionFailed, "node n3", "replace or remove")
		if r.view().Index != before {
			t.Fatalf("step %d wrote to group 0 without node 3", done+1)
		}
		r.remove(r.nodes[3])
		r.steps(5 - done)
		r.checkConverged()
	}
}

func TestKeysThatDiedWithTheirMakerAreReplaced(t *testing.T) {
	r := newRig(t, 3)
	r.fault = func(_ *member, point string) bool { return point == "after rotate_keys" }
	_, err := r.step(r.nodes[1])
	wantError(t, err, oerr.Unavailable)
	r.wantPhase(cluster.PhaseTrust)
	r.fault = nil
	r.remove(r.nodes[1])
	if keys := r.steps(5); keys.Phase != "" || keys.Generation != 2 {
		t.Fatalf("got %+v", keys)
	}
	r.checkConverged()
}

func TestANodeThatJoinsAfterTheCheckHoldsTheStepBack(t *testing.T) {
	r := newRig(t, 2)
	token := r.token(r.nodes[2])
	r.steps(1)
	r.fault = func(_ *member, point string) bool {
		if point == "before rotate_keys" {
			must(t, r.join(r.nodes[2], token))
		}
		return false
	}
	r.steps(1)
	r.wantPhase(cluster.PhaseTrust)
	r.fault = nil
	r.steps(4)
	r.checkConverged()
}

func TestJoinTokensEndWithTheirCA(t *testing.T) {
	r := newRig(t, 2)
	must(t, r.newKey(r.nodes[1], "older")())
	token := r.token(r.nodes[1])
	r.steps(2) // node 2 has not heard of the second
	_, err := cluster.NewJoinToken(t.Context(), r.nodes[2], r.now, time.Hour, 0)
	wantError(t, err, oerr.Unavailable, "try again")
	wantError(t, r.join(r.nodes[1], token), oerr.PermissionDenied, "unknown or used up")
	must(t, r.join(r.nodes[2], r.token(r.nodes[2])))
	r.checkInvariants() // the joiner opens secrets that are not resealed yet
}

func TestAccessKeysMadeDuringTheRotation(t *testing.T) {
	r := newRig(t, 2)
	n := r.nodes[1]
	for i := range 130 { // more than one batch
		must(t, r.newKey(n, fmt.Sprint("old", i))())
	}
	during, late := r.newKey(n, "during"), r.newKey(n, "late")
	r.steps(2)
	var races []func()
	r.fault = func(_ *member, point string) bool {
		if (point == "before reseal_keys" && len(races) > 0) || (point == "before rotate_keys" && len(races) > 0) {
			races[0]()
			races = races[1:]
		}
		return false
	}
	races = []func(){func() { // these keys are replaced while their old secrets are in a batch
		for _, name := range []string{"old1", "old2", "old3", "old4"} {
			r.deleteKey(name)
			must(t, r.newKey(n, name)())
		}
	}, func() {}, func() { must(t, during()) }}
	for r.view().Rotation.SessionsEnd == 0 {
		r.steps(1)
	}
	wantError(t, late(), oerr.Unavailable, "try again")
	keys := r.steps(2)
	r.checkInvariants()
	listed := func(name string) bool {
		return slices.ContainsFunc(keys.OlderKeys, func(k admin.OlderKey) bool { return k.AccessKey == name })
	}
	if keys.OlderKeyCount != 128 || !listed("root") || !listed("during") || listed("old1") {
		t.Fatalf("listed %d older keys: %v", keys.OlderKeyCount, keys.OlderKeys)
	}
}

func TestNewKeysGoToAnUnsealedNodeOnlyOnRequest(t *testing.T) {
	r := newRig(t, 2)
	key := pki.NewNodeKey("node.key", [][]byte{pki.NewSealKey()})
	step := func() error {
		_, err := r.nodes[1].RotateClusterKeys(t.Context(), admin.RotateRequest{Start: true})
		return err
	}
	seal := func(n *member) { n.creds.SealWith(key) }
	seal(r.nodes[1])
	wantError(t, step(), oerr.PreconditionFailed, "has not begun", "node n2", "OBJ_NODE_KEY_FILE", "--allow-unsealed")
	seal(r.nodes[2])
	must(t, step())
	must(t, r.join(r.nodes[1], r.token(r.nodes[1])))
	wantError(t, step(), oerr.PreconditionFailed, "phase trust", "node n3", "--allow-unsealed")
	if r.nodes[3].creds.Keyring().Next != nil {
		t.Fatal("the unsealed node has the new keys")
	}
	seal(r.nodes[3])
	must(t, step())
	r.wantPhase(cluster.PhaseUse)
}

func TestANodeRefusesACAFromItsFuture(t *testing.T) {
	r := newRig(t, 2)
	r.nodes[1].deps.Now = func() time.Time { return r.now.Add(2 * time.Hour) }
	_, err := r.step(r.nodes[1])
	wantError(t, err, oerr.PreconditionFailed, "node n2", "correct the clocks")
	r.nodes[1].start()
	_, err = r.step(r.nodes[2])
	must(t, err)
	r.steps(4)
	r.checkConverged()
}

func TestANodeWithOnlyAnOldFolderIsNamed(t *testing.T) {
	r := newRig(t, 2)
	n := r.nodes[2]
	old := n.folders
	r.steps(2)
	all := n.folders
	n.folders = old
	n.start()
	_, err := r.step(r.nodes[1])
	wantError(t, err, oerr.PreconditionFailed, "node n2", "start it with all its folders")
	n.folders = [2][]byte{old[0], all[1]}
	n.start()
	r.steps(3)
	r.checkConverged()
}

func TestCertificatesAreRenewedInEveryPhase(t *testing.T) {
	r := newRig(t, 2)
	n := r.nodes[1]
	for range 5 {
		r.steps(1)
		_, err := n.settle(t.Context(), request{})
		must(t, err)
		before := n.creds.Keyring()
		ca, err := cluster.OpenCA(n.View(), n.creds)
		must(t, err)
		must(t, n.creds.Renew(ca, r.now))
		must(t, n.save(t.Context()))
		if k := n.durable().Keyring(); bytes.Equal(k.Current.Cert, before.Current.Cert) || len(k.Accepted()) != len(before.Accepted()) {
			t.Fatalf("renewal turned %v into %v, or kept the certificate", before.Accepted(), k.Accepted())
		}
		must(t, accepts(t, r.nodes[2].creds, n.creds))
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"index":7,"offer":{"generation":1,"seal_key":"AA==","gossip_key":"AA=="},"reconnect":true}`))
	f.Add([]byte(`{"current":1,"has_previous":true,"retiring":2}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = decode[request](data) // must not panic
		if r, err := decode[report](data); err == nil {
			encoded, err := json.Marshal(r)
			must(t, err)
			if again, err := decode[report](encoded); err != nil || again != r {
				t.Fatalf("%+v came back as %+v (%v)", r, again, err)
			}
		}
	})
}
