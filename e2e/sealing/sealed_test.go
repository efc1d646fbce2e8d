package sealing

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/cluster/pki"
	"objstore/e2e/internal/release"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

func TestNoDriveOfASealedClusterHoldsASecret(t *testing.T) {
	t.Parallel()
	r := newRig(t, testcluster.MustBinary(t))
	n1 := r.Nodes[0]
	n2 := r.Nodes[1]
	n3 := r.Nodes[2]
	useKey(r.key.path, n1, n2)
	must.Succeed(t, n1.Start("--bootstrap-expect", "3", shared))
	must.Succeed(t, r.Join(t.Context(), n2, "", shared))
	must.Succeed(t, r.Join(t.Context(), n3, "", shared))
	r.wantExit(n3, "set OBJ_NODE_KEY_FILE; the token stays valid")
	useKey(r.key.path, n3)
	must.Succeed(t, n3.Start("--join", n1.Internode(), "--token-file", n3.Log+".token", shared))
	must.Succeed(t, r.AwaitReady(t.Context()))

	alice := r.fill()
	s := secrets{"alice's secret": []byte(alice.Secret), "the node key": r.key.bytes}
	r.noteSecrets(s)
	r.awaitStatus() // it was never unsealed, so nothing needs replacing
	added := filepath.Join(r.drives, "added")
	must.Succeed(t, os.Mkdir(added, 0o700))
	r.admin("drive", "add", "n1", "--path", added)
	r.admin("cluster", "rotate-keys", "--now")
	r.admin("drive", "fence", "4")
	added = filepath.Join(r.drives, "replacement")
	must.Succeed(t, os.Mkdir(added, 0o700))
	r.await("the drive's replacement", func() error {
		_, err := r.run(nil, "admin", "drive", "replace", "4", "--path", added, "--dir", n1.Dirs[0])
		return err
	})
	r.admin("key", "rotate-root")
	r.noteSecrets(s)
	_, err := r.run(nil, "admin", "user", "list", "--dir", added)
	must.Succeed(t, err)

	r.stop(n2)
	testcluster.WantUnchanged(t, []string{n2.Dirs[0]}, func() {
		for _, c := range [][2]string{{"", "OBJ_NODE_KEY_FILE is not set"}, {newNodeKey(t).path, "holds another one"},
			{r.key.path + ".gone", "no such file"}, {filepath.Join(n2.Dirs[0], "seeds.json"), "where it protects nothing"}} {
			useKey(c[0], n2)
			must.Succeed(t, n2.Start("--existing", shared))
			r.wantExit(n2, c[1])
		}
	})
	useKey(r.key.path, n2)
	r.start(n2)
	r.awaitStatus("still reveals 1 access key") // and no drive is fenced
	r.wantObject(alice)

	copied := r.key.path + ".copy"
	must.Succeed(t, os.Rename(r.key.path, copied))
	if out, err := r.run(nil, "admin", "user", "list", "--dir", added); err == nil || !strings.Contains(out, "set OBJ_NODE_KEY_FILE to a copy") {
		t.Errorf("a command without the node key: %v: %s", err, out)
	}
	_, err = r.run([]string{keySetting + copied}, "admin", "user", "list", "--dir", added)
	must.Succeed(t, err)

	must.Succeed(t, testcluster.StopNodes(syscall.SIGKILL, r.Nodes...)) // the logs stay as they are
	s.wantNoneIn(t, r.drives)
}

func TestAClusterOfTheLastReleaseAdoptsTheNodeKey(t *testing.T) { adoptNodeKey(t, release.Last) }

// That release could not seal anything.
func TestAClusterOfRelease03AdoptsTheNodeKey(t *testing.T) {
	testcluster.Soak(t)
	adoptNodeKey(t, release.V03)
}

func adoptNodeKey(t *testing.T, commit string) {
	t.Parallel()
	old, current := release.MustBinary(t, commit), testcluster.MustBinary(t)
	r := newRig(t, old)
	n1 := r.Nodes[0]
	n2 := r.Nodes[1]
	n3 := r.Nodes[2]
	d := r.formAndBackUp()
	alice := d.alice
	root := r.rootKey()
	before := d.secrets
	r.awaitStatus()
	if commit != release.Last {
		must.Succeed(t, testcluster.StopNodes(syscall.SIGTERM, r.Nodes...))
		for _, n := range r.Nodes {
			n.Binary = current
			must.Succeed(t, n.Start("--existing", shared))
		}
		r.await("the upgrade", func() error {
			_, err := r.run(nil, "admin", "upgrade", "finalize", "--dir", n1.Dirs[0])
			return err
		})
		must.Succeed(t, r.AwaitReady(t.Context()))
	}
	seal := func(n *testcluster.Node) {
		r.stop(n)
		if n == n2 { // the scan works, also on a metadata store
			secrets{"root's secret": []byte(root.Secret), "the gossip key": before["gossip key 0"]}.wantAllIn(t, filepath.Join(n.Dirs[0], "meta"))
			own := secrets{}
			own.addKeys(t, r.credentials(n.Dirs[0]))
			own.wantAllIn(t, n.Dirs[0])
		}
		r.wantObject(alice)
		n.Binary = current
		useKey(r.key.path, n)
		r.start(n)
	}
	seal(n2)
	seal(n1)
	r.awaitStatus("node n3 is not sealed,")
	seal(n3)
	r.awaitStatus("from before the sealing still reveals the cluster's keys")
	for _, n := range r.Nodes {
		files, err := filepath.Glob(filepath.Join(n.Dirs[0], "*.json*"))
		must.Succeed(t, err)
		before.wantNoneIn(t, files...)
	}

	r.admin("cluster", "rotate-keys", "--now")
	r.awaitStatus("still reveals 2 access keys")
	status := string(r.admin("info"))
	for _, want := range []string{root.AccessKey + " of root", alice.AccessKey + " of alice", "objstore admin key rotate-root", "objstore admin key create"} {
		if !strings.Contains(status, want) {
			t.Errorf("the status lacks %q:\n%s", want, status)
		}
	}
	var renewed admin.Key
	r.adminJSON(&renewed, "key", "create", "alice")
	r.admin("key", "remove", alice.AccessKey)
	r.admin("key", "rotate-root")
	r.awaitStatus()
	r.wantObject(renewed)

	d.secrets = secrets{"alice's new secret": []byte(renewed.Secret), "the node key": r.key.bytes}
	d.lose()
	d.secrets.wantNoneIn(t, r.drives)

	d.lose(metadataFiles()...)
	d.recover(nil, nil, "Group 0 is from before a key rotation") // from the release's backup
	r.awaitStatus("still reveals 2 access keys")
	d.lose()
	d.secrets.wantNoneIn(t, r.drives)
}

// The key file's last line seals, and a start converts to it.
func TestADevClusterChangesItsNodeKey(t *testing.T) {
	t.Parallel()
	first, second := newNodeKey(t), newNodeKey(t)
	d := testcluster.Start(t, &testcluster.Dev{Args: []string{"--nodes", "1", "--drives", "2"}, Env: testcluster.Settings(keySetting + first.path)})
	must.Succeed(t, d.Stop())
	must.Succeed(t, os.WriteFile(first.path, fmt.Appendf(nil, "%x\n%x # new\n", first.bytes, second.bytes), 0o600))
	must.Succeed(t, d.Start(t.Context()))
	key := pki.NewNodeKey(first.path, [][]byte{second.bytes})
	testwait.Await(t, "the files to be sealed with the new line", func() error {
		for _, dir := range d.Nodes[0].Data {
			for _, name := range []string{"node.json", "credentials.json"} {
				if file, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !key.Wrote(file) {
					return fmt.Errorf("%s in %s: %s (%w)", name, dir, file, err)
				}
			}
		}
		return nil
	})
}
