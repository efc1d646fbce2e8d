package sealing

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/cluster/pki"
	"objstore/node/internal/storage/folder"
)

// keyFiles returns a function that makes the content of one key file. Each letter is a line.
func keyFiles(t *testing.T) func(letters string) *pki.NodeKey {
	path := filepath.Join(t.TempDir(), "node.key")
	must(t, os.WriteFile(path, nil, 0o600))
	return func(letters string) *pki.NodeKey {
		var lines [][]byte
		for _, letter := range letters {
			lines = append(lines, []byte(strings.Repeat(string(letter), 32)))
		}
		return pki.NewNodeKey(path, lines)
	}
}

func sealedNode(t *testing.T, key *pki.NodeKey) (*node, *Sealer) {
	n := newNode(t)
	s, err := n.start(key)
	must(t, err)
	must(t, s.Check(t.Context(), time.Now()))
	return n, s
}

// wantKey checks that the node has sealed all its files with the last line of key, and says so.
func (n *node) wantKey(s *Sealer, key *pki.NodeKey) {
	n.t.Helper()
	must(n.t, s.Check(n.t.Context(), time.Now()))
	if got := n.countSealed(pki.CredentialsFile, key) + n.countSealed(folder.RootCredentialFile, key); got != 4 || s.KeyID() != key.ID() {
		n.t.Fatalf("%d of 4 files are sealed with %s, and the node reports %s", got, key.ID(), s.KeyID())
	}
}

func TestANewKeyIsAdoptedOnlyBesideTheOneInUse(t *testing.T) {
	file := keyFiles(t)
	n, s := sealedNode(t, file("a"))
	for _, step := range []struct {
		lines, inUse string
		refused      bool
	}{
		{"b", "a", true},   // overwritten
		{"ba", "a", false}, // the new line is above the old one
		{"b", "a", true},
		{"ab", "b", false},
		{"a", "b", true}, // the change is undone too late
		{"b", "b", false},
		{"bc", "c", false},
		{"cb", "b", false}, // the way back
	} {
		err := s.Follow(file(step.lines))
		if (err != nil) != step.refused || (err != nil && !strings.Contains(err.Error(), file(step.inUse).ID())) {
			t.Errorf("lines %s: %v", step.lines, err)
		}
		n.wantKey(s, file(step.inUse))
		if _, err := n.start(file(step.lines)); (err != nil) != step.refused {
			t.Errorf("a start with lines %s: %v", step.lines, err)
		}
	}
}

func TestANewLineCountsOnlyWhileItIsOnStableStorage(t *testing.T) {
	file := keyFiles(t)
	n, s := sealedNode(t, file("a"))
	for _, next := range []*pki.NodeKey{nil, file("a"), file("b")} { // it is gone before the folders are written
		must(t, s.Follow(file("ab")))
		_ = s.Follow(next) // the test above checks the error
		n.wantKey(s, file("a"))
	}
	failure := errors.New("input/output error")
	s.sync = func(string) error { return failure }
	if err := s.Follow(file("ab")); !errors.Is(err, failure) {
		t.Errorf("a file that cannot be synced: %v", err)
	}
	n.wantKey(s, file("a"))
	s.sync = syncFile
	must(t, s.Follow(file("ab")))
	n.wantKey(s, file("b"))
}

func TestAnUnfinishedChangeNeedsBothKeys(t *testing.T) {
	file := keyFiles(t)
	for writes, killed := 0, true; killed; writes++ {
		n, s := sealedNode(t, file("a"))
		must(t, s.Follow(file("ab")))
		n.writes = writes
		killed = s.Check(t.Context(), time.Now()) != nil
		if killed && (s.KeyID() != file("a").ID() || s.Follow(file("a")) == nil || s.Follow(file("b")) == nil) {
			t.Errorf("after %d writes, the node reports %s, or can do without one line", writes, s.KeyID())
		}
		n.writes = -1
		s, err := n.start(file("ab"))
		must(t, err)
		if s.KeyID() != "" || s.Follow(file("b")) == nil {
			t.Errorf("after %d writes and a restart, the node knows its key before it has written the folders", writes)
		}
		n.wantKey(s, file("b"))
		must(t, s.Follow(file("b")))
	}
}

func TestANodeWithoutAWorkingDriveConfirmsNoNewKey(t *testing.T) {
	file := keyFiles(t)
	n, s := sealedNode(t, file("a"))
	dirs := n.dirs
	n.dirs = nil
	must(t, s.Follow(file("ab")))
	if err := s.Check(t.Context(), time.Now()); err == nil || s.KeyID() != file("a").ID() || s.Follow(file("b")) == nil {
		t.Errorf("the node reports %s, or can do without the old line (%v)", s.KeyID(), err)
	}
	n.dirs = dirs
	must(t, s.Follow(file("ab")))
	n.wantKey(s, file("b"))
}

// Until the upgrade is finalized, no folder depends on the file.
func TestTheFirstSealingUsesWhatTheFileHoldsThen(t *testing.T) {
	file := keyFiles(t)
	n := newNode(t)
	s, err := n.start(file("a"))
	must(t, err)
	must(t, s.Follow(nil))
	must(t, s.Check(t.Context(), time.Now()))
	if s.cfg.Credentials.Sealed() {
		t.Fatal("the folders are sealed with a key whose file is gone")
	}
	must(t, s.Follow(file("b")))
	n.wantKey(s, file("b"))
}
