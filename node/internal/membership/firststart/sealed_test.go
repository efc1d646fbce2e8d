package firststart

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/node/internal/storage/folder"
)

func newNodeKey() *pki.NodeKey { return pki.NewNodeKey("/node.key", [][]byte{pki.NewSealKey()}) }

// wantSealed checks that the folders have the named file, and that every file with secrets is sealed or that none is.
func wantSealed(t *testing.T, cfg Config, sealed bool, present string) {
	t.Helper()
	if !folder.Has(cfg.Dirs[0], present) {
		t.Errorf("there is no %s", present)
	}
	for _, dir := range cfg.Dirs {
		for _, name := range []string{folder.JoinFile, folder.PlanFile, folder.FoundingFile, folder.RootCredentialFile, pki.CredentialsFile} {
			if file, err := os.ReadFile(filepath.Join(dir, name)); err == nil && cfg.NodeKey.Wrote(file) != sealed {
				t.Errorf("%s: expected sealed to be %t: %s", name, sealed, file)
			}
		}
	}
}

// wantKeyNeeded checks that a start without the right key fails.
func wantKeyNeeded(t *testing.T, cfg Config) {
	t.Helper()
	for _, cfg.NodeKey = range []*pki.NodeKey{nil, newNodeKey()} {
		if _, err := start(t.Context(), cfg); !errors.Is(err, pki.ErrNodeKey) {
			t.Errorf("with another key: %v", err)
		}
	}
}

func TestASealedFoundingWritesNoSecretInPlaintext(t *testing.T) {
	cfg := newConfig(t, "n1")
	cfg.NodeKey = newNodeKey()
	interrupt(t, cfg, cfg.Dirs[1], cluster.IdentityFile)
	wantKeyNeeded(t, cfg)
	wantSealed(t, cfg, true, folder.PlanFile)
	result, err := start(t.Context(), cfg)
	must(t, err)
	wantSealed(t, cfg, true, folder.FoundingFile)

	var founding Founding
	_, err = folder.ReadSecret(cfg.Dirs[0], folder.FoundingFile, &founding, cfg.NodeKey)
	must(t, err)
	state := cluster.NewState()
	for _, cmd := range founding.Commands {
		entry, err := cmd.Encode()
		must(t, errors.Join(err, state.View().CheckEntry(entry), state.Apply(cmd).Err()))
	}
	creds, err := pki.OpenCredentials(cfg.Dirs[0], cfg.NodeKey)
	must(t, err)
	v := state.View()
	secret, err := v.Keys[result.Root.AccessKey].OpenSecret(creds.SealKey, v.ClusterID)
	if err != nil || string(secret) != result.Root.SecretKey || v.NeedsReseal() || v.Format != format.Newest {
		t.Errorf("the root key does not open, or group 0 has a secret in plaintext: %v", err)
	}
}

func TestAJoinerSealsOnlyAtTheLevelThatAllowsIt(t *testing.T) {
	for _, released := range []bool{false, true} {
		m := newMember(t, released)
		cfg := m.invite(newConfig(t, "n2"))
		cfg.NodeKey = newNodeKey()
		m.loseReply(cfg)
		wantKeyNeeded(t, cfg)
		wantSealed(t, cfg, true, folder.JoinFile) // the previous release treats it as no request
		_, err := start(t.Context(), cfg)
		must(t, err)
		wantSealed(t, cfg, !released, pki.CredentialsFile)
	}
}
