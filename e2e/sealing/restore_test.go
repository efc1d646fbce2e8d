package sealing

import (
	"crypto/tls"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster/pki"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
)

// disaster is a cluster with a backup, and with the credentials that a folder had at that time.
type disaster struct {
	*rig
	alice     admin.Key
	backupKey string
	backup    []string // the flags of objstore recover
	signer    string   // the backup's CA fingerprint
	copied    *pki.Credentials
	secrets   secrets
}

func newDisaster(t *testing.T) *disaster {
	r := newRig(t, testcluster.MustBinary(t))
	useKey(r.key.path, r.Nodes...)
	return r.formAndBackUp()
}

func (r *rig) formAndBackUp() *disaster {
	t := r.t
	d := &disaster{rig: r, backupKey: filepath.Join(t.TempDir(), "backup.key"), secrets: secrets{}}
	must.Succeed(t, d.Form(t.Context(), shared))
	d.alice = d.fill()
	d.secrets["alice's secret"] = []byte(d.alice.Secret)
	d.noteSecrets(d.secrets)
	_, err := d.run(nil, "admin", "backup", "keygen", d.backupKey)
	must.Succeed(t, err)
	d.takeBackup()
	d.copied = d.credentials(d.Nodes[1].Dirs[0])
	must.Succeed(t, d.connect(d.copied))
	return d
}

func (d *disaster) takeBackup() {
	var taken struct {
		Fingerprint string `json:"ca_fingerprint"`
	}
	file := filepath.Join(d.t.TempDir(), "backup")
	d.adminJSON(&taken, "backup", file, "--key-file", d.backupKey)
	d.backup, d.signer = []string{"--backup", file, "--key-file", d.backupKey}, taken.Fingerprint
}

// connect reports whether the first node accepts a certificate. In TLS 1.3, a refusal arrives after the client's handshake.
func (d *disaster) connect(creds *pki.Credentials) error {
	conf := creds.ClientConfig(1, pki.ProtoRPC)
	conf.VerifyConnection = nil // only the node's verdict counts
	c, err := (&tls.Dialer{Config: conf}).DialContext(d.t.Context(), "tcp", d.Nodes[0].Internode())
	must.Succeed(d.t, err)
	defer c.Close()
	must.Succeed(d.t, c.SetDeadline(time.Now().Add(patience.Limit)))
	_ = c.(*tls.Conn).CloseWrite() // it fails if the node has refused already
	if _, err = c.Read(make([]byte, 1)); err != nil && strings.Contains(err.Error(), "remote error") {
		return err
	}
	return nil
}

// lose kills all nodes, and removes files from their folders.
func (d *disaster) lose(names ...string) {
	d.noteSecrets(d.secrets)
	must.Succeed(d.t, testcluster.StopNodes(syscall.SIGKILL, d.Running()...))
	for _, n := range d.Nodes {
		for _, name := range names {
			must.Succeed(d.t, os.RemoveAll(filepath.Join(n.Dirs[0], name)))
		}
	}
}

func (d *disaster) wantRefusal(env []string, reason string, flags ...string) {
	d.t.Helper()
	testcluster.WantUnchanged(d.t, []string{d.drives}, func() {
		if out, err := d.run(env, slices.Concat([]string{"recover", "--yes"}, d.backup, flags, d.Nodes[0].Dirs)...); err == nil || !strings.Contains(out, reason) {
			d.t.Fatalf("expected a refusal with %q: %v: %s", reason, err, out)
		}
	})
}

// runRecover runs objstore recover on all nodes.
func (d *disaster) runRecover(env, flags []string, notes ...string) {
	t := d.t
	t.Helper()
	var waiting []*testcluster.Process
	for _, n := range d.Nodes[1:] {
		cmd := exec.CommandContext(t.Context(), n.Binary, slices.Concat([]string{"recover", "--wait", "--internode", n.Internode()}, d.backup, flags, n.Dirs)...)
		cmd.Env = append(testcluster.Environ(), env...)
		p, err := testcluster.StartProcess(cmd, filepath.Join(t.TempDir(), "log"))
		must.Succeed(t, err)
		t.Cleanup(p.Kill)
		waiting = append(waiting, p)
		d.await(n.Name+" to wait", func() error {
			must.Succeed(t, p.Err())
			if !strings.Contains(p.Output(), "is waiting") {
				return errors.New(p.Output())
			}
			return nil
		})
	}
	out, err := d.run(env, slices.Concat([]string{"recover", "--yes"}, d.backup, flags, d.Nodes[0].Dirs)...)
	must.Succeed(t, err)
	if slices.ContainsFunc(notes, func(note string) bool { return !strings.Contains(out, note) }) {
		t.Errorf("the plan lacks one of %q:\n%s", notes, out)
	}
	for _, p := range waiting {
		must.Succeed(t, p.Wait())
	}
}

// recover calls runRecover, starts the nodes, and checks what every recovery must achieve.
func (d *disaster) recover(env, flags []string, notes ...string) {
	t := d.t
	t.Helper()
	d.runRecover(env, flags, notes...)
	d.start(d.Nodes...)
	d.wantObject(d.alice)
	d.await("the old folder to be refused", func() error {
		if d.connect(d.copied) == nil {
			return errors.New("it is accepted")
		}
		return nil
	})
	must.Succeed(t, d.connect(d.credentials(d.Nodes[1].Dirs[0])))
	_, err := d.run(nil, "admin", "backup", "verify", d.backup[1], "--dir", d.Nodes[1].Dirs[0])
	must.Succeed(t, err)
	d.takeBackup() // it needs the CA's key
	d.noteSecrets(d.secrets)
}

// finish checks that the keys can be rotated again, and that no step wrote a secret in plaintext.
func (d *disaster) finish() {
	d.admin("cluster", "rotate-keys", "--now")
	d.wantObject(d.alice)
	d.lose()
	d.secrets.wantNoneIn(d.t, d.drives)
}

func metadataFiles() []string { return []string{"meta", "replicas.json", "credentials.json"} }

func TestABackupFromBeforeARotationRestores(t *testing.T) {
	t.Parallel()
	d := newDisaster(t)
	d.admin("cluster", "rotate-keys", "--now")
	d.lose(metadataFiles()...)
	ca := d.credentials(d.Nodes[0].Dirs[0]).CACert
	d.wantRefusal([]string{keySetting + newNodeKey(t).path}, "holds another one", "--ca-fingerprint", d.signer)
	d.recover(nil, []string{"--ca-fingerprint", d.signer}, "Group 0 is from before a key rotation")
	if !slices.Equal(ca, d.credentials(d.Nodes[0].Dirs[0]).CACert) {
		t.Error("the nodes have changed their CA")
	}
	d.finish()
}

func TestABackupFromBeforeARotationRestoresWithoutNodeFiles(t *testing.T) {
	t.Parallel()
	d := newDisaster(t)
	d.admin("cluster", "rotate-keys", "--now")
	d.lose(append(metadataFiles(), "node.json")...)
	d.wantRefusal(nil, "were rotated after these", "--ca-fingerprint", d.signer)
	d.recover(nil, []string{"--ca-fingerprint", d.signer, "--new-keys"}, "The cluster gets another CA")
	d.finish()
}

func TestBackupsRestoreInTheMiddleOfARotation(t *testing.T) {
	t.Parallel()
	for _, taken := range []string{"before", "during"} {
		t.Run(taken, func(t *testing.T) {
			t.Parallel()
			if taken == "before" {
				testcluster.Soak(t) // the recovery package has each phase without processes
			}
			d := newDisaster(t)
			if out, _ := d.run(nil, "admin", "cluster", "rotate-keys", "--dir", d.Nodes[0].Dirs[0]); !strings.Contains(out, "not finished") {
				t.Fatalf("the rotation must wait for sessions: %s", out)
			}
			if taken == "during" {
				d.takeBackup()
			}
			d.lose(metadataFiles()...)
			if taken == "during" { // this backup has the keys in use, so a node can get its credentials from it
				must.Succeed(t, os.Remove(filepath.Join(d.Nodes[1].Dirs[0], "node.json")))
			}
			d.recover(nil, []string{"--ca-fingerprint", d.signer})
			d.finish()
		})
	}
}

// The metadata survives, and is newer than the backup. Only what was sealed after the backup's keys were replaced is lost.
func TestAClusterOutlivesItsNodeKey(t *testing.T) {
	t.Parallel()
	d := newDisaster(t)
	bob := d.addUser("bob")
	d.admin("cluster", "rotate-keys", "--now")
	d.admin("key", "rotate-root")
	d.lose()
	must.Succeed(t, os.Remove(d.key.path))
	d.wantRefusal(nil, "If the node key is lost", "--ca-fingerprint", d.signer, "--new-keys")
	d.key = newNodeKey(t)
	useKey(d.key.path, d.Nodes...)
	env := []string{keySetting + d.key.path}
	d.wantRefusal(env, "If the node key is lost", "--ca-fingerprint", d.signer)
	d.recover(env, []string{"--ca-fingerprint", d.signer, "--new-keys"}, "its surviving majority", "are REMOVED", bob.AccessKey, "Root gets a new access key")
	d.adminJSON(&bob, "key", "create", "bob")
	d.wantObject(bob)
	d.finish()
}
