package recovery

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/backup"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/node/internal/storage/replicas"
)

// backUp saves groups 0 and 1 of n3. If forged is set, another CA signs the file.
// It also returns the fingerprint of the cluster's CA.
func (s site) backUp(forged bool) (o BackupOptions, fingerprint string) {
	t, dir := s.t, s.t.TempDir()
	o = BackupOptions{Path: filepath.Join(dir, "backup"), KeyFile: filepath.Join(dir, "key")}
	key, text, err := backup.GenerateKey()
	check(t, err)
	check(t, os.WriteFile(o.KeyFile, []byte(text), 0o600))
	s.with("n3", func(n *Node, _ *survey) {
		rows, err := replicas.ReadRows(n.mu.config)
		check(t, err)
		v, err := cluster.LoadView(rows)
		check(t, err)
		ca, err := cluster.OpenCA(v, n.creds)
		check(t, err)
		fingerprint = backup.Origin{CACert: ca.Cert.Raw}.Fingerprint()
		if forged {
			ca, err = pki.NewCA(ca.Cluster, time.Now())
			check(t, err)
		}
		der, err := ca.KeyDER()
		check(t, err)
		signer, err := x509.ParsePKCS8PrivateKey(der)
		check(t, err)
		var file bytes.Buffer
		taken := time.Now().Add(-time.Hour)
		header := backup.Header{Origin: backup.Origin{Cluster: ca.Cluster, CACert: ca.Cert.Raw}, Format: v.Format, Time: taken, Groups: []ident.Group{1, 0}}
		w, err := backup.NewWriter(&file, header, backup.Keys{Seal: n.creds.SealKey, Gossip: v.Secrets().GossipKey}, key.Public(), signer.(*ecdsa.PrivateKey))
		check(t, err)
		for _, g := range header.Groups {
			check(t, w.BeginGroup(backup.Snapshot{Group: g, Index: 1, Term: 1, Time: taken}))
			check(t, eachRow(filepath.Join(s.dir, "n3", "meta"), g, w.Row))
		}
		check(t, w.Close())
		check(t, os.WriteFile(o.Path, file.Bytes(), 0o600))
	})
	return o, fingerprint
}

func TestWithoutCredentialsABackupNeedsTheFingerprint(t *testing.T) {
	s := newSite(t)
	good, fingerprint := s.backUp(false)
	forged, _ := s.backUp(true)
	dir := filepath.Join(s.dir, "n3")
	check(t, os.Remove(filepath.Join(dir, "node.json")))
	open := func(o BackupOptions, fingerprint string) error {
		o.CAFingerprint = fingerprint
		n, err := Open([]string{dir}, "", o)
		if err == nil {
			n.Close()
		}
		return err
	}
	if err := open(forged, ""); err == nil || !strings.Contains(err.Error(), "--ca-fingerprint") {
		t.Errorf("a forged backup without the fingerprint: %v", err)
	}
	if err := open(forged, fingerprint); !errors.Is(err, backup.ErrOtherCluster) {
		t.Errorf("a forged backup: %v", err)
	}
	check(t, open(good, strings.ToUpper(fingerprint)))
}

func TestThePlanCallsABackupUnusedOnlyIfNoKeysComeFromIt(t *testing.T) {
	s := newSite(t)
	from, _ := s.backUp(false)
	for _, from.NewKeys = range []bool{false, true} {
		n, err := Open([]string{filepath.Join(s.dir, "n3")}, "", from)
		check(t, err)
		p := &Plan{survey: &survey{}, self: n, view: n.backup.view}
		if notes := strings.Join(p.notes(), "\n"); strings.Contains(notes, "The backup is not used") == from.NewKeys {
			t.Errorf("with NewKeys %t, the plan says:\n%s", from.NewKeys, notes)
		}
		n.Close()
	}
}

func TestABackupThatIsFoundLaterIsUsedOrRefused(t *testing.T) {
	s := newSite(t)
	from, _ := s.backUp(false)
	_, err := s.recover("n4", Options{Lost: []string{"n1", "n2", "n3"}, EmptyGroups: []ident.Group{1, 2, 3, 4}})
	check(t, err)
	var saved int
	s.with("n4", func(n *Node, found *survey) {
		n.backup, err = openBackup(from, n.folders[0].ClusterID, n.creds)
		check(t, err)
		if saved = len(n.backup.spans[1]); saved == 0 {
			t.Fatal("the backup has no bucket")
		}
		group := (&Plan{survey: found, self: n}).chooseSource(1).best
		group.Spans = []metadata.Span{{Bucket: ident.New()}} // as if the nodes had run since
		if _, err := n.plan(t.Context(), found, Options{}, time.Now()); err == nil || !strings.Contains(err.Error(), "backup is not used for group 1") {
			t.Errorf("with a group that is in use again: %v", err)
		}
		group.Spans = nil
		p, err := n.plan(t.Context(), found, Options{}, time.Now())
		check(t, err)
		found.survivors[0].participant = failing{n, stepGroups} // group 0 then names the backup, but the group is still empty
		if p.Apply(t.Context(), "region", func(string) {}) == nil {
			t.Fatal("the failure was not reported")
		}
	})
	s.with("n4", func(n *Node, found *survey) {
		n.backup, err = openBackup(from, n.folders[0].ClusterID, n.creds)
		check(t, err)
		p, err := n.plan(t.Context(), found, Options{}, time.Now())
		check(t, err)
		check(t, p.Apply(t.Context(), "region", func(string) {}))
	})
	if g := s.checkRecovered("n4").Recovery.Groups[1]; g.Source != cluster.SourceBackup || g.Newest == 0 || len(s.spansOf("n4")[1]) != saved {
		t.Errorf("recorded %+v", g)
	}
}
