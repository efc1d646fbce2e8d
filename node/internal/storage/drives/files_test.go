package drives

import (
	"os"
	"strings"
	"testing"
	"time"

	"objstore/cluster/pki"
	"objstore/node/internal/storage/folder"
)

func (r *rig) newGeneration(number uint32) pki.Generation {
	ca, err := pki.NewCA(r.folder.ClusterID, time.Now())
	r.must(err)
	g := pki.Generation{Number: number, CACert: ca.Cert.Raw, SealKey: pki.NewSealKey(), GossipKey: pki.NewSealKey()}
	g.Cert, g.Key, err = ca.NewNodeKey(r.folder.Node, time.Now())
	r.must(err)
	return g
}

// The node has started from a drive that missed a key rotation, and a current drive is mounted afterwards.
func TestAFolderThatOpensLateKeepsItsNewerKeys(t *testing.T) {
	r := newRig(t)
	old, next := r.newGeneration(1), r.newGeneration(2)
	key, otherKey := pki.NewNodeKey("", [][]byte{pki.NewSealKey()}), pki.NewNodeKey("", [][]byte{pki.NewSealKey()})
	before := pki.Keyring{Current: old}
	trusting := pki.Keyring{Current: old, Next: &next}
	after := pki.Keyring{Current: next}
	credentials := func(k pki.Keyring, key *pki.NodeKey) *pki.Credentials {
		c, err := pki.NewCredentialsFrom(r.folder.ClusterID, r.folder.Node, k)
		r.must(err)
		c.SealWith(key)
		return c
	}
	files := func() string {
		credentials, err := os.ReadFile(r.path(pki.CredentialsFile))
		r.must(err)
		keys, err := os.ReadFile(r.path(folder.KeysFile))
		r.must(err)
		return string(credentials) + string(keys)
	}
	r.start()
	r.publish()
	for name, c := range map[string]struct {
		own, saved *pki.Credentials
		stays      bool
	}{
		"a later generation":           {credentials(before, key), credentials(after, key), true},
		"the next generation":          {credentials(before, key), credentials(trusting, key), true},
		"a later step":                 {credentials(trusting, key), credentials(after, key), true},
		"later, with another node key": {credentials(before, key), credentials(after, otherKey), true},
		"the same generation":          {credentials(after, key), credentials(after, key), false},
		"an earlier step":              {credentials(after, key), credentials(trusting, key), false},
		"earlier, with a lost key":     {credentials(after, key), credentials(before, otherKey), false},
	} {
		r.must(c.saved.Write(r.folder.Dir))
		r.must(folder.WriteState(r.folder.Dir, folder.KeysFile, folder.KeysOf(c.saved)))
		saved := files()
		r.setShared(folder.KeysFile, folder.LiveKeys{Of: c.own})
		err := r.ShareAll(t.Context(), pki.CredentialsFile, c.own)
		if (err != nil) != c.stays || (err != nil && !strings.Contains(err.Error(), "restart the node")) {
			t.Errorf("%s: saving the keys: %v", name, err)
		}
		d := r.all()[0]
		r.must(d.do(t.Context(), func() error {
			d.reopen()
			return nil
		}))
		if stays := files() == saved; stays != c.stays {
			t.Errorf("%s: the folder has kept its keys: %v, want %v", name, stays, c.stays)
		}
	}
}
