package pki

import (
	"testing"
	"time"

	"objstore/internal/ident"
)

const year = 365 * 24 * time.Hour

func TestRenewalIsDueAtHalfLifeWhileTheCAAllowsIt(t *testing.T) {
	ca := newCA(t, ident.New())
	start := time.Now()
	for _, c := range []struct {
		name        string
		issued, now time.Duration // after the CA was made
		due         bool
	}{
		{"new", 0, 0, false},
		{"before half its life", 0, 4 * year, false},
		{"after half its life", 0, 6 * year, true},
		{"expired", 0, 11 * year, true},
		{"issued by a clock that was ahead", year, 0, true},
		{"this clock is behind the CA", 0, -year, false},
		{"outlives the CA", 21 * year, 29 * year, false},
		{"the CA has expired", 0, 31 * year, false},
	} {
		creds, now := credentials(t, ca, 1, start.Add(c.issued)), start.Add(c.now)
		if due := creds.RenewalDue(now); due != c.due {
			t.Errorf("%s: due is %v", c.name, due)
		}
		if err := creds.Renew(ca, now); err != nil || creds.RenewalDue(now) || creds.Expiry().After(creds.CAExpiry()) {
			t.Errorf("%s: after renewal: error %v, due %v, expires %s", c.name, err, creds.RenewalDue(now), creds.Expiry())
		}
	}
}

func TestARenewedCertificateIsUsedInBothDirectionsAndSaved(t *testing.T) {
	ca := newCA(t, ident.New())
	later := time.Now().Add(11 * year)
	expired, peer := credentials(t, ca, 1, time.Now()), credentials(t, ca, 2, later)
	expired.now, peer.now = func() time.Time { return later }, func() time.Time { return later }
	listener := expired.ServerConfig(nil) // made before the renewal, as a running node's is
	connects := func() (in, out bool) {
		_, _, inErr := shake(t, listener, peer.ClientConfig(1, ProtoRPC))
		_, _, outErr := shake(t, peer.ServerConfig(nil), expired.ClientConfig(2, ProtoShard))
		return inErr == nil, outErr == nil
	}
	if in, out := connects(); in || out {
		t.Fatalf("expired: inbound %v, outbound %v", in, out)
	}
	if err := expired.Renew(newCA(t, ca.Cluster), later); err == nil {
		t.Fatal("another CA renewed the certificate")
	}
	if err := expired.Renew(ca, later.Add(3*year)); err != nil { // by a clock that is ahead of the peer's
		t.Fatal(err)
	}
	if in, out := connects(); !in || !out {
		t.Fatalf("renewed: inbound %v, outbound %v", in, out)
	}
	dir := t.TempDir()
	if err := expired.Write(dir); err != nil {
		t.Fatal(err)
	}
	if saved, err := OpenCredentials(dir, nil); err != nil || !saved.Expiry().After(later) {
		t.Fatalf("the saved certificate is not the new one: %v", err)
	}
}
