package sealing

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/test/must"
)

// A recovery completes a rotation that one survivor has not followed yet. That node then starts on another machine, where it
// may do nothing until the others accept it, and they have forgotten its old certificate by then.
func TestANodeThatMissedTheSwitchMovesAfterARecovery(t *testing.T) {
	t.Parallel()
	d := newDisaster(t)
	if out, _ := d.run(nil, "admin", "cluster", "rotate-keys", "--dir", d.Nodes[0].Dirs[0]); !strings.Contains(out, "not finished") {
		t.Fatalf("the rotation must wait for sessions: %s", out)
	}
	d.lose(metadataFiles()...)
	behind := d.Nodes[1]
	creds := d.credentials(behind.Dirs[0])
	keys := pki.Keyring{Current: d.copied.Keyring().Current, Next: new(creds.Keyring().Current)}
	must.Succeed(t, creds.UpdateKeyring(func(pki.Keyring) (pki.Keyring, error) { return keys, nil }))
	must.Succeed(t, creds.Write(behind.Dirs[0]))
	d.runRecover(nil, nil)

	for _, n := range d.Nodes {
		if n != behind {
			must.Succeed(t, n.Start("--existing", shared))
			d.await(n.Name+" to forget the old keys", func() error {
				if d.credentials(n.Dirs[0]).Keyring().Previous != nil {
					return errors.New("it still has them")
				}
				return nil
			})
		}
	}
	behind.Host = d.spareHost
	lock := filepath.Join(behind.Dirs[0], cluster.LockFile)
	must.Succeed(t, os.Rename(lock, lock+".old")) // a node recognizes its machine by this file's inode
	d.start(behind)
	d.wantObject(d.alice)
}
