package sealing

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/config"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/membership/firststart"
	"objstore/node/internal/storage/folder"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var errKilled = errors.New("killed")

// node is two real folders, and group 0 without Raft. It stops writing after a number of writes, as a killed process does.
type node struct {
	t      *testing.T
	dirs   []string
	state  *cluster.State
	root   folder.RootCredential
	writes int
}

// newNode founds an unsealed cluster at the level before sealing.
func newNode(t *testing.T) *node {
	n := &node{t: t, dirs: []string{t.TempDir(), t.TempDir()}, state: cluster.NewState(), writes: -1}
	result, err := firststart.Found(firststart.Config{Self: cluster.Node{Name: "n1"}, Dirs: n.dirs,
		Settings: &config.Settings{DriveBallastBytes: 4096, DriveSegmentBytes: 4 << 20}})
	must(t, err)
	var founding firststart.Founding
	must(t, folder.ReadState(n.dirs[0], folder.FoundingFile, &founding))
	must(t, n.state.Apply(founding.Commands[0]).Err())
	n.root = *result.Root
	must(t, n.state.Apply(&cluster.Command{Op: cluster.OpRaiseFormat, RequestID: ident.New(), Format: format.Newest}).Err())
	return n
}

func (n *node) write(f func() error) error {
	if n.writes == 0 {
		return errKilled
	}
	n.writes--
	return f()
}

func (n *node) View() *cluster.View                         { return n.state.View() }
func (n *node) Sync(context.Context) (*cluster.View, error) { return n.View(), nil }

func (n *node) Exec(_ context.Context, cmd *cluster.Command) (res cluster.CommandResult, _ error) {
	err := n.write(func() error {
		res = n.state.Apply(cmd)
		return nil
	})
	return res, err
}

func (n *node) Share(ctx context.Context, name string, value any) error {
	return n.EachFolder(ctx, func(dir string) error { return folder.WriteState(dir, name, value) })
}

func (n *node) EachFolder(_ context.Context, write func(string) error) (err error) {
	for _, dir := range n.dirs {
		err = errors.Join(err, n.write(func() error { return write(dir) }))
	}
	return err
}

func (n *node) start(key *pki.NodeKey) (*Sealer, error) {
	set, err := folder.Scan(folder.Options{Dirs: n.dirs, AllowSharedDevice: true})
	must(n.t, err)
	defer set.Close()
	creds, err := set.Credentials(key)
	if err != nil {
		return nil, err
	}
	return New(Config{Key: key, Credentials: creds, Source: n, Drives: n, Log: slog.New(slog.DiscardHandler)}), nil
}

// countSealed counts the folders in which a file is sealed with key.
func (n *node) countSealed(name string, key *pki.NodeKey) (count int) {
	for _, dir := range n.dirs {
		file, err := os.ReadFile(filepath.Join(dir, name))
		must(n.t, err)
		if key.Wrote(file) {
			count++
		}
	}
	return count
}

func (n *node) wantSealed(s *Sealer) {
	n.t.Helper()
	key := s.cfg.Key
	if n.countSealed(pki.CredentialsFile, key)+n.countSealed(folder.RootCredentialFile, key) != 4 || s.State() != condition.Sealed {
		n.t.Error("a file is not sealed")
	}
	if v := n.View(); v.NeedsReseal() || !v.KeysWereUnsealed() {
		n.t.Error("group 0 has a secret in plaintext, or does not know that the keys must be rotated")
	}
	for _, dir := range n.dirs {
		if root, err := folder.ReadRootCredential(dir, key); err != nil || root != n.root {
			n.t.Errorf("the root key in %s has changed: %v", dir, err)
		}
	}
}

func newNodeKey() *pki.NodeKey { return pki.NewNodeKey("/node.key", [][]byte{pki.NewSealKey()}) }

func TestTheConversionSurvivesAKillAfterEachWrite(t *testing.T) {
	key := newNodeKey()
	for writes, killed := 0, true; killed; writes++ {
		n := newNode(t)
		s, err := n.start(key)
		must(t, err)
		n.writes = writes
		killed = s.Check(t.Context(), time.Now()) != nil
		for _, other := range []*pki.NodeKey{nil, newNodeKey()} { // it would overwrite the sealed copy with the plaintext one
			if _, err := n.start(other); errors.Is(err, pki.ErrNodeKey) != (n.countSealed(pki.CredentialsFile, key) > 0) {
				t.Errorf("a start without the key after %d writes: %v", writes, err)
			}
		}
		n.writes = -1
		s, err = n.start(key)
		must(t, err)
		must(t, s.Check(t.Context(), time.Now()))
		n.wantSealed(s)
	}
}

func TestNothingIsWrittenWithoutAKey(t *testing.T) {
	n := newNode(t)
	n.writes = 0
	s, err := n.start(newNodeKey())
	must(t, err)
	if s.State() != condition.SealingDue {
		t.Errorf("state %q", s.State())
	}
	plain, err := n.start(nil)
	must(t, err)
	must(t, plain.Check(t.Context(), time.Now()))
	if plain.State() != condition.NotSealed {
		t.Errorf("state %q", plain.State())
	}
	n.writes = -1
	must(t, s.Check(t.Context(), time.Now()))
	n.wantSealed(s)

	n.root.SecretKey = "typed by an operator"
	for _, dir := range n.dirs {
		must(t, folder.WriteState(dir, folder.RootCredentialFile, n.root))
	}
	must(t, s.Check(t.Context(), time.Now().Add(fileInterval)))
	n.wantSealed(s)

	s.cfg.Region, n.root.Region = "elsewhere", "elsewhere"
	must(t, s.Check(t.Context(), time.Now().Add(2*fileInterval)))
	n.wantSealed(s)
}

// The key file has lost its last line, and the first folder was away when that line was added and the keys were rotated.
func TestAStartNeedsTheNodeKeyOfTheNewestCredentials(t *testing.T) {
	n, lines := newNode(t), [][]byte{pki.NewSealKey(), pki.NewSealKey()}
	short, whole := pki.NewNodeKey("", lines[:1]), pki.NewNodeKey("", lines)
	creds, err := pki.OpenCredentials(n.dirs[0], nil)
	must(t, err)
	creds.SealWith(short)
	must(t, creds.Write(n.dirs[0]))
	creds.SealWith(whole)
	for generation, want := range []error{nil, pki.ErrNodeKey} {
		k := creds.Keyring()
		k.Current.Number = uint32(generation)
		must(t, creds.UpdateKeyring(func(pki.Keyring) (pki.Keyring, error) { return k, nil }))
		must(t, errors.Join(creds.Write(n.dirs[1]), folder.WriteState(n.dirs[1], folder.KeysFile, folder.KeysOf(creds))))
		if _, err := n.start(short); !errors.Is(err, want) {
			t.Errorf("generation %d: got %v, want %v", generation, err, want)
		}
		_, err = n.start(whole)
		must(t, err)
	}
}
