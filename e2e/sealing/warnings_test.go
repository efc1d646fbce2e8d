package sealing

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster/pki"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

// warnings maps each kind of warning that status should have to a part of its text.
type warnings map[admin.FindingKind]string

var warningKinds = []admin.FindingKind{admin.KindCertificate, admin.KindBackup, admin.KindSettingsDiffer, admin.KindStartFile, admin.KindNodeKeysDiffer}

// awaitWarnings waits until the cluster is healthy, and status and the metrics have exactly these warnings.
func (r *rig) awaitWarnings(want warnings) (info admin.Info) {
	r.t.Helper()
	began := time.Now()
	r.await(fmt.Sprint("the warnings ", want), func() error {
		info = admin.Info{}
		if err := r.info(&info); err != nil {
			return err
		}
		got := slices.DeleteFunc(info.Health.All(), func(f admin.Finding) bool { return !slices.Contains(warningKinds, f.Kind) })
		wrong := func(f admin.Finding) bool { return want[f.Kind] == "" || !strings.Contains(f.Text, want[f.Kind]) }
		if info.Health.Status != admin.HealthHealthy || len(got) != len(want) || slices.ContainsFunc(got, wrong) {
			return fmt.Errorf("got %s with %+v", info.Health.Summary, got)
		}
		return nil
	})
	r.t.Logf("after %.0f s: %q", time.Since(began).Seconds(), info.Warnings)
	if len(want) > 0 && strings.Contains(info.Health.NextAction, "No action needed") {
		r.t.Errorf("with %v, the next action is: %s", want, info.Health.NextAction)
	}
	return info
}

// awaitMetrics waits until the nodes' metrics together have each of the lines.
func (r *rig) awaitMetrics(lines ...string) {
	r.t.Helper()
	r.await(fmt.Sprint("the metrics ", lines), func() error {
		var all strings.Builder
		for _, n := range r.Nodes {
			client := http.Client{Transport: n.TLS.Transport()}
			text, err := testclient.Fetch(&client, n.Admin()+"/metrics")
			all.WriteString(text)
			client.CloseIdleConnections()
			if err != nil {
				return err
			}
		}
		if i := slices.IndexFunc(lines, func(line string) bool { return !strings.Contains(all.String(), "\n"+line+"\n") }); i >= 0 {
			return fmt.Errorf("no node has %s", lines[i])
		}
		return nil
	})
}

func warningSeries(count int) (lines []string) {
	for _, kind := range warningKinds {
		lines = append(lines, fmt.Sprintf("objstore_cluster_warnings{kind=%q} %d", kind, count))
	}
	return lines
}

// backdate makes the certificate a year old, so that its last day is near its end. Clients that trust the original
// accept it, because it has the same key.
func backdate(t *testing.T, c *testcluster.Certificate) (ends time.Time) {
	pair, err := tls.LoadX509KeyPair(c.File, c.KeyFile)
	must.Succeed(t, err)
	old := *pair.Leaf
	old.NotBefore = old.NotBefore.AddDate(-1, 0, 0)
	old.RawSubject = nil
	old.Subject.CommonName = "backdated"
	der, err := x509.CreateCertificate(rand.Reader, &old, pair.Leaf, old.PublicKey, pair.PrivateKey)
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(c.File, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	return old.NotAfter
}

func writeKeys(t *testing.T, path string, keys ...nodeKey) {
	var text []byte
	for _, k := range keys {
		text = fmt.Appendf(text, "%x\n", k.bytes)
	}
	must.Succeed(t, os.WriteFile(path+".new", text, 0o600))
	must.Succeed(t, os.Rename(path+".new", path))
}

func (k nodeKey) id() string { return pki.NewNodeKey("", [][]byte{k.bytes}).ID() }

// The causes come together and go together, because each round waits for the nodes' periodic checks.
func TestEachWarningComesAndGoesWithItsCause(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	r := newRig(t, testcluster.MustBinary(t))
	n1 := r.Nodes[0]
	n2 := r.Nodes[1]
	n3 := r.Nodes[2]
	first := r.key
	second := newNodeKey(t)
	files := map[*testcluster.Node]string{}
	for _, n := range r.Nodes {
		files[n] = filepath.Join(t.TempDir(), "node.key")
		writeKeys(t, files[n], first)
		useKey(files[n], n)
	}
	n2.TLS = testcluster.NewCertificate(t, n2.Host)
	goodCertificate, err := os.ReadFile(n2.TLS.File)
	must.Succeed(t, err)
	must.Succeed(t, r.Form(t.Context(), shared))
	r.awaitWarnings(nil) // an empty cluster needs no backup
	r.key.path = files[n1]
	alice := r.fill()
	backupKey := filepath.Join(t.TempDir(), "backup.key")
	_, err = r.run(nil, "admin", "backup", "keygen", backupKey)
	must.Succeed(t, err)
	r.sendBackupNowhere(backupKey + ".pub")

	r.stop(n3)
	r.awaitDownSince(n3)
	n3.Env = append(n3.Env, "OBJ_REBUILD_AFTER=off")
	r.start(n3)
	ends := backdate(t, n2.TLS)
	writeKeys(t, files[n1], first, second)
	writeKeys(t, files[n3], second) // as with > instead of >>
	info := r.awaitWarnings(warnings{
		admin.KindCertificate:    "on node n2, the HTTPS certificate expires at " + ends.UTC().Format(time.DateTime),
		admin.KindBackup:         "no backup",
		admin.KindSettingsDiffer: `OBJ_REBUILD_AFTER differs between nodes: "off" on node n3; "30m" on nodes n1 and n2`,
		admin.KindStartFile:      "node n3 would fail to start again: OBJ_NODE_KEY_FILE: " + files[n3] + " lacks the key " + first.id(),
		admin.KindNodeKeysDiffer: fmt.Sprintf("%q on node n1; %q on nodes n2 and n3", second.id(), first.id()),
	})
	r.awaitMetrics(append(warningSeries(1), fmt.Sprintf(`objstore_cluster_tls_expiry_timestamp_seconds{use="https"} %g`, float64(ends.Unix())))...)
	if !info.LastBackup.IsZero() {
		t.Errorf("a backup that nobody saved counts as one from %s", info.LastBackup)
	}

	r.admin("backup", filepath.Join(t.TempDir(), "first.backup"), "--key-file", backupKey)
	must.Succeed(t, os.WriteFile(n2.TLS.File, goodCertificate, 0o600))
	writeKeys(t, files[n2], first, second)
	writeKeys(t, files[n3], first, second)
	r.stop(n3)
	n3.Env = n3.Env[:len(n3.Env)-1]
	r.start(n3)
	r.awaitWarnings(nil)
	rows := regexp.MustCompile(`\nnode key +` + second.id() + `\nlast backup +\d+ minutes? ago`)
	r.await("one node key, and the backup", func() error {
		if out := r.admin("info"); !rows.Match(out) {
			return fmt.Errorf("admin info printed:\n%s", out)
		}
		return nil
	})
	r.awaitMetrics(warningSeries(0)...)

	// n1 and n2 have changed their key without a restart, and no longer need the old line.
	for _, path := range files {
		writeKeys(t, path, second)
	}
	must.Succeed(t, os.Rename(n2.TLS.KeyFile, n2.TLS.KeyFile+".away"))
	r.awaitWarnings(warnings{admin.KindStartFile: "node n2 would fail to start again: --tls-cert and --tls-key"})
	must.Succeed(t, os.Rename(n2.TLS.KeyFile+".away", n2.TLS.KeyFile))
	n2.TLS = nil // for wantObject
	r.stop(r.Nodes...)
	r.start(r.Nodes...)
	r.wantObject(alice)
}

// sendBackupNowhere reads a whole backup, as does a client whose disk then turns out to be full.
func (r *rig) sendBackupNowhere(publicKeyFile string) {
	public := must.ReadFile(r.t, publicKeyFile)
	root := r.rootKey()
	client, err := admin.NewClient([]string{r.Nodes[0].Admin()}, root.AccessKey, root.Secret, "us-east-1")
	must.Succeed(r.t, err)
	stream, err := client.Backup(r.t.Context(), admin.BackupRequest{PublicKey: strings.TrimSpace(string(public))})
	must.Succeed(r.t, err)
	defer stream.Close()
	_, err = io.Copy(io.Discard, stream)
	must.Succeed(r.t, err)
}

func (r *rig) awaitDownSince(n *testcluster.Node) {
	r.t.Helper()
	r.await("the time since which "+n.Name+" is down", func() error {
		var info admin.Info
		r.adminJSON(&info, "info")
		since := info.Nodes[slices.IndexFunc(info.Nodes, func(i admin.NodeInfo) bool { return i.Name == n.Name })].DownSince
		if since.IsZero() || !strings.Contains(info.Health.Summary, "(since "+since.Format(time.DateTime)+" UTC)") {
			return fmt.Errorf("got %s and %q", since, info.Health.Summary)
		}
		return nil
	})
}
