package folder

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// formatted returns a new folder with the identity of a drive of node 1.
func formatted(t *testing.T, clusterID ident.ID, drive ident.Drive, incarnation ident.Incarnation) string {
	t.Helper()
	dir := t.TempDir()
	id := cluster.Identity{ClusterID: clusterID, Node: 1, NodeName: "n1", Drive: drive, DriveUUID: ident.New(), Incarnation: incarnation}
	if err := cluster.WriteIdentity(dir, id); err != nil {
		t.Fatal(err)
	}
	return dir
}

func withFile(t *testing.T, name, content string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func scan(t *testing.T, existing bool, dirs ...string) (*Set, error) {
	set, err := Scan(Options{Dirs: dirs, Existing: existing, AllowSharedDevice: true})
	if err == nil {
		t.Cleanup(set.Close)
	}
	return set, err
}

func TestScanToleratesFaultyDrivesButNotMistakes(t *testing.T) {
	id := ident.New()
	locked := formatted(t, id, 2, 1)
	if _, err := scan(t, true, locked); err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		other    string
		existing bool
		refusal  string
	}{
		"a damaged identity":              {other: withFile(t, cluster.IdentityFile, "\x00")},
		"an empty folder with --existing": {other: t.TempDir(), existing: true},
		"no folder with --existing":       {other: filepath.Join(t.TempDir(), "gone"), existing: true},
		"an empty folder":                 {other: t.TempDir(), refusal: "pass --existing"},
		"somebody's files":                {other: withFile(t, "photo.jpg", ""), refusal: "photo.jpg"},
		"another cluster":                 {other: formatted(t, ident.New(), 2, 1), existing: true, refusal: "one cluster"},
		"a copy":                          {other: formatted(t, id, 1, 1), existing: true, refusal: "one is a copy"},
		"another process":                 {other: locked, existing: true, refusal: "in use by another"},
		"a newer format":                  {other: withFile(t, cluster.IdentityFile, `{"format": 99}`), existing: true, refusal: "newer"},
	} {
		good := formatted(t, id, 1, 1)
		set, err := scan(t, tc.existing, tc.other, good)
		switch {
		case tc.refusal != "" && (err == nil || !strings.Contains(err.Error(), tc.refusal)):
			t.Errorf("%s: got %v, want a refusal with %q", name, err, tc.refusal)
		case tc.refusal == "" && (err != nil || set.Fresh || len(set.Usable()) != 1 || set.Entries[0].Dir != good || set.Entries[1].Err == nil):
			t.Errorf("%s: got %+v, %v", name, set, err)
		}
	}
}

func TestAnUnreadableFolderNeverLeadsToANewCluster(t *testing.T) {
	if set, err := scan(t, false, t.TempDir(), withFile(t, cluster.IdentityFile, "\x00")); !oerr.IsCorrupt(err) {
		t.Errorf("got %+v, %v", set, err)
	}
}

func TestAReplacementIsFoundAndTheOldFolderIgnored(t *testing.T) {
	id := ident.New()
	first := formatted(t, id, 1, 1)
	old := formatted(t, id, 2, 1)
	next := formatted(t, id, 2, 2)
	reused := formatted(t, ident.New(), 3, 2)
	if err := WriteState(first, ReplacementsFile, []Replacement{{2, 2, next}, {3, 2, reused}}); err != nil {
		t.Fatal(err)
	}
	set, err := scan(t, true, first, old)
	if err != nil {
		t.Fatal(err)
	}
	if usable := set.Usable(); len(usable) != 2 || usable[1].Dir != next || !oerr.Is(set.Entries[1].Err, oerr.WrongIncarnation) || !set.Entries[2].Added {
		t.Errorf("got %+v", set.Entries)
	}
}

func TestTheCertificateThatExpiresLastIsUsed(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now().AddDate(-6, 0, 0)
	ca, err := pki.NewCA(ident.New(), began)
	must(err)
	key, csr, err := pki.NewKey()
	must(err)
	cert, err := pki.IssueNode(ca, 1, csr, began)
	must(err)
	creds, err := pki.NewCredentials(ca.Cluster, 1, ca.Cert.Raw, cert, key, pki.NewSealKey(), make([]byte, 32))
	must(err)
	removed, current := formatted(t, ca.Cluster, 1, 1), formatted(t, ca.Cluster, 2, 1)
	must(errors.Join(creds.Write(removed), creds.Renew(ca, time.Now()), creds.Write(current)))
	set, err := scan(t, true, removed, current)
	must(err)
	got, err := set.Credentials(nil)
	must(err)
	if !got.Expiry().Equal(creds.Expiry()) {
		t.Errorf("the certificate expires at %s, want %s", got.Expiry(), creds.Expiry())
	}
}

func FuzzReadState(f *testing.F) {
	f.Add([]byte(`[{"drive": 2, "incarnation": 2, "path": "/mnt/new"}]`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var list []Replacement
		if err := ReadState(withFile(t, ReplacementsFile, string(data)), ReplacementsFile, &list); (err != nil && !oerr.IsCorrupt(err)) || errors.Is(err, os.ErrNotExist) {
			t.Errorf("a damaged file is reported as %v", err)
		}
	})
}
