package certrenew

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/ident"
	"objstore/node/internal/storage/folder"
)

const year = 365 * 24 * time.Hour

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newConfig returns the configuration of a founder whose certificate is new, and the folder that it saves to.
func newConfig(t *testing.T) (Config, string) {
	t.Helper()
	ca, err := pki.NewCA(ident.New(), time.Now())
	must(t, err)
	key, csr, err := pki.NewKey()
	must(t, err)
	cert, err := pki.IssueNode(ca, 1, csr, time.Now())
	must(t, err)
	creds, err := pki.NewCredentials(ca.Cluster, 1, ca.Cert.Raw, cert, key, pki.NewSealKey(), nil)
	must(t, err)
	cmd, err := cluster.Init(ca, creds.SealKey, make([]byte, 32), 1, "root-access", "root-secret-value")
	must(t, err)
	state, dir := cluster.NewState(), t.TempDir()
	res := state.Apply(cmd)
	must(t, res.Err())
	must(t, creds.Write(dir))
	save := func(context.Context) error {
		return folder.WriteState(dir, pki.CredentialsFile, creds)
	}
	return Config{Credentials: creds, View: state.View, Save: save, Log: slog.New(slog.DiscardHandler)}, dir
}

func savedExpiry(t *testing.T, dir string) time.Time {
	t.Helper()
	c, err := pki.OpenCredentials(dir, nil)
	must(t, err)
	return c.Expiry()
}

func TestTheCertificateStaysValidForTheLifeOfTheCA(t *testing.T) {
	cfg, dir := newConfig(t)
	now := time.Now()
	cfg.Now = func() time.Time { return now }
	r, expiries := New(cfg), map[int64]bool{}
	for ; now.Before(cfg.Credentials.CAExpiry()); now = now.Add(year / 4) {
		must(t, r.Check(t.Context()))
		saved := savedExpiry(t, dir)
		expiries[saved.Unix()] = true
		if saved.Sub(now) < 4*year && !saved.Equal(cfg.Credentials.CAExpiry()) {
			t.Fatalf("on %s the saved certificate expires on %s", now, saved)
		}
	}
	if len(expiries) != 5 {
		t.Errorf("%d certificates in 30 years, expected 5", len(expiries))
	}
	if err := r.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "CA expired") {
		t.Errorf("after the CA's expiry: %v", err)
	}
}

func TestRunRetriesUntilTheKeyIsThereAndTheCertificateIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, dir := newConfig(t)
		view := cfg.View
		save := cfg.Save
		failures := 6
		saved := make(chan struct{})
		cfg.Now = func() time.Time { return time.Now().Add(11 * year) }
		cfg.View = func() *cluster.View {
			failures--
			if failures >= 3 {
				return cluster.NewState().View()
			}
			return view()
		}
		cfg.Save = func(ctx context.Context) error {
			failures--
			if failures >= 0 {
				return errors.New("the drive is full")
			}
			defer close(saved)
			return save(ctx)
		}
		r := New(cfg)
		if err := r.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "--replace") {
			t.Errorf("expired without group 0: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go r.Run(ctx)
		select {
		case <-saved:
		case <-time.After(time.Minute):
			t.Fatal("the certificate was not saved within a minute")
		}
		if got := savedExpiry(t, dir); !got.After(cfg.Now()) {
			t.Errorf("the saved certificate expires on %s", got)
		}
	})
}

func TestTheMetricFollowsARenewal(t *testing.T) {
	cfg, _ := newConfig(t)
	cfg.Now = func() time.Time { return time.Now().Add(6 * year) }
	r, registry := New(cfg), prometheus.NewRegistry()
	registry.MustRegister(r.Collectors()...)
	must(t, r.Check(t.Context()))
	families, err := registry.Gather()
	must(t, err)
	years := map[string]time.Duration{}
	for _, m := range families[0].GetMetric() {
		years[m.GetLabel()[0].GetValue()] = time.Until(time.Unix(int64(m.GetGauge().GetValue()), 0)).Round(year) / year
	}
	if years["node"] != 16 || years["ca"] != 30 {
		t.Errorf("years until expiry: %d for the node and %d for the CA, expected 16 and 30", years["node"], years["ca"])
	}
}
