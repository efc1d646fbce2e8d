package condition

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/format"
	"objstore/internal/ident"
)

const oneDay = 24 * time.Hour

var newYear = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// fleet is 24 nodes with a bucket and a recent backup. edit changes the report of each.
func fleet(edit func(id ident.Node, p *Preflight)) *advisor {
	v := &cluster.View{Format: format.Newest, Nodes: map[ident.Node]*cluster.Node{}, Buckets: map[string]*cluster.Bucket{"data": {}},
		Setting: map[string]string{cluster.SettingLastBackup: strconv.FormatInt(newYear.UnixMilli(), 10)}}
	in := Input{Now: newYear, BackupMaxAge: oneDay, Reports: map[ident.Node]Report{}}
	for id := ident.Node(1); id <= 24; id++ {
		v.Nodes[id] = &cluster.Node{ID: id, Name: fmt.Sprintf("n%02d", uint32(id))}
		p := Preflight{Settings: config.Default().Shared(), NodeKeyID: "aaaa"}
		if edit != nil {
			edit(id, &p)
		}
		in.Reports[id] = Report{Preflight: p}
	}
	return &advisor{Cluster: &Cluster{v: v, in: in}}
}

// wantNotice requires exactly one notice, whose warning has the text, or none for an empty text.
func wantNotice(t *testing.T, a *advisor, kind admin.FindingKind, text string) {
	t.Helper()
	got := a.preflightNotices()
	if text == "" && len(got) == 0 {
		return
	}
	if text == "" || len(got) != 1 || got[0].Kind != kind || !got[0].Notice() || !strings.Contains(got[0].Warnings()[0], text) {
		t.Errorf("got %+v, want %q", got, text)
	}
}

func certificate(name string, lifetime time.Duration, ends time.Time) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, RawSubject: []byte(name), NotBefore: ends.Add(-lifetime), NotAfter: ends}
}

func TestTheNoticeOfAnExpiryFitsTheLifetime(t *testing.T) {
	for lifetime, notice := range map[time.Duration]time.Duration{6 * oneDay: oneDay, 90 * oneDay: 15 * oneDay, 3650 * oneDay: 30 * oneDay} {
		e := FirstExpiry([]*x509.Certificate{certificate("leaf", lifetime, newYear)})
		if from := newYear.Add(-notice); e.Due(from.Add(-time.Second)) || !e.Due(from) || !e.Due(newYear.Add(oneDay)) {
			t.Errorf("a lifetime of %s: %+v", lifetime, e)
		}
	}
	leaf := certificate("leaf", 90*oneDay, newYear.Add(60*oneDay))
	issuer := certificate("issuer", 1000*oneDay, newYear.Add(oneDay))
	if e := ChainExpiry([]*x509.Certificate{issuer, certificate("issuer", 1000*oneDay, newYear.Add(900*oneDay))}); !e.Due(newYear) {
		t.Errorf("a renewal that was appended to the served certificate hides its end: %+v", e)
	}
	if e := FirstExpiry([]*x509.Certificate{leaf, issuer}); !e.Due(newYear) || e.Name != "CN=issuer" {
		t.Errorf("a chain whose issuer ends first: %+v", e)
	}
	if e := FirstExpiry([]*x509.Certificate{leaf, issuer, certificate("issuer", 1000*oneDay, newYear.Add(900*oneDay))}); e.Due(newYear) {
		t.Errorf("an issuer beside its successor: %+v", e)
	}
}

func TestAProblemOfAllNodesIsSaidOnce(t *testing.T) {
	wantNotice(t, fleet(nil), "", "")
	for _, use := range []CertificateUse{UseHTTPS, UseVaultCA, UseNode, UseClusterCA} {
		a := fleet(func(id ident.Node, p *Preflight) {
			p.Certificates = map[CertificateUse]Expiry{use: {WarnFrom: newYear, Ends: newYear.Add(time.Duration(25-id) * time.Hour)}}
		})
		wantNotice(t, a, admin.KindCertificate, "expires at 2030-01-01 01:00:00 UTC, followed by nodes n01, n02, n03 and 20 more")
		a.in.Now = newYear.Add(2 * time.Hour)
		wantNotice(t, a, admin.KindCertificate, "expired at 2030-01-01 01:00:00 UTC")
		a.in.Now = newYear.Add(-time.Second)
		wantNotice(t, a, "", "")
	}
	wantNotice(t, fleet(func(id ident.Node, p *Preflight) {
		p.BadFiles = map[string]string{"--tls-cert": fmt.Sprint("cannot read file ", uint32(id))}
	}), admin.KindStartFile, "nodes n01, n02, n03 and 21 more would fail to start again: on node n01, cannot read file 1. Correct")
	wantNotice(t, fleet(func(_ ident.Node, p *Preflight) {
		p.BadFiles = map[string]string{NodeKeyFile: "it lacks the key"}
	}), admin.KindStartFile, "again: it lacks the key. Stop no node")
}

func TestStoredCACertificatesExpireToo(t *testing.T) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotBefore: newYear.Add(-5 * oneDay), NotAfter: newYear.Add(oneDay)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	ca := cluster.Bytes(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	a := fleet(nil)
	a.v.Targets = map[string]*cluster.Target{"dr": {CA: ca}, "plain": {}}
	wantNotice(t, a, admin.KindCertificate, "a CA certificate of target dr expires at 2030-01-02")
	a.v.Targets = nil
	a.v.Providers = map[string]*cluster.Provider{"k8s": {Name: "K8s", CA: ca}}
	wantNotice(t, a, admin.KindCertificate, "a CA certificate of provider K8s expires")
	a.in.Now = newYear.Add(-time.Second)
	wantNotice(t, a, "", "")
}

func TestOnlyKnownValuesDiffer(t *testing.T) {
	third := func(environ ...string) *advisor {
		s, err := config.Load(environ)
		if err != nil {
			t.Fatal(err)
		}
		return fleet(func(id ident.Node, p *Preflight) {
			if id == 3 {
				p.Settings = s.Shared()
			}
		})
	}
	wantNotice(t, third("OBJ_REBUILD_AFTER=1800s", "OBJ_RACK=r3", "OBJ_MAX_REQUESTS=7"), "", "")
	wantNotice(t, third("OBJ_SHARD_TLS=no"), admin.KindSettingsDiffer,
		`OBJ_SHARD_TLS differs between nodes: "off" on node n03; "on" on nodes n01, n02, n04 and 20 more`)
	wantNotice(t, third("OBJ_S3_DOMAIN=s3.example.net"), admin.KindSettingsDiffer, `"s3.example.net" on node n03; "" on nodes`)
	wantNotice(t, third("OBJ_S3_RDMA_DC_KEY=0x1234"), admin.KindSettingsDiffer, "nodes: secret value 1 on node n03; secret value 2 on nodes")

	older := fleet(func(id ident.Node, p *Preflight) {
		if id%2 == 0 {
			*p = Preflight{}
		}
	})
	delete(older.in.Reports, 1)
	wantNotice(t, older, "", "")
	wantNotice(t, fleet(func(id ident.Node, p *Preflight) { p.NodeKeyID = fmt.Sprint("key", uint32(id)) }),
		admin.KindNodeKeysDiffer, `"key4" on node n04; 20 more values`)
}

func TestABackupIsOverdueOnlyIfThereIsSomethingToLose(t *testing.T) {
	for _, c := range []struct {
		change func(*advisor)
		want   string
	}{
		{func(a *advisor) { a.in.Now = newYear.Add(oneDay) }, ""},
		{func(a *advisor) { a.in.Now = newYear.Add(oneDay + time.Second) }, "the last backup is from 2030-01-01 00:00:00 UTC, more than 24h ago"},
		{func(a *advisor) { a.in.Now = newYear.Add(-time.Minute) }, ""},
		{func(a *advisor) { a.in.Now = newYear.Add(-oneDay) }, "is unknown"},
		{func(a *advisor) { a.v.Setting = nil }, "no backup"},
	} {
		a := fleet(nil)
		c.change(a)
		wantNotice(t, a, admin.KindBackup, c.want)
	}
	for _, excuse := range []func(*advisor){
		func(a *advisor) { a.v.Buckets = nil },
		func(a *advisor) { a.in.BackupMaxAge = 0 },
	} {
		a := fleet(nil)
		a.v.Setting = nil
		excuse(a)
		wantNotice(t, a, "", "")
	}
}

func TestANodeIsDownSinceItsLastDriveStopped(t *testing.T) {
	a := fleet(nil)
	at := func(minutes int) int64 { return newYear.Add(time.Duration(minutes) * time.Minute).UnixMilli() }
	a.v.Drives = map[ident.Drive]*cluster.Drive{
		1: {Node: 1, DownSince: at(-600)}, 2: {Node: 1, DownSince: at(-5)},
		3: {Node: 2, DownSince: at(-600)}, 4: {Node: 2}, // not recorded yet
		5: {Node: 3, DownSince: at(-600), State: cluster.DriveFenced},
		6: {Node: 4, DownSince: at(-1)},
		7: {Node: 5, DownSince: at(-9)}, // it answers again
	}
	for id := range ident.Node(5) {
		delete(a.in.Reports, id)
	}
	for _, c := range []struct {
		down []ident.Node
		want string
	}{
		{[]ident.Node{1}, " (since 2029-12-31 23:55:00 UTC)"},
		{[]ident.Node{2, 3, 5}, ""},
		{[]ident.Node{4, 1}, " (the first since 2029-12-31 23:55:00 UTC)"},
	} {
		if got := a.sinceText(c.down); got != c.want {
			t.Errorf("nodes %v: got %q, want %q", c.down, got, c.want)
		}
	}
}
