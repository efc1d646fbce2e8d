// Package sealing converts the secrets in a running node's data folders from plaintext to the node key.
//
// A dead drive cannot be erased, and in plaintext it reveals the key that opens the CA and all access
// keys. LUKS would hide more, but cannot be added to a drive that is in use. The node key is not a
// master key, because a node must start and repair while Vault is down.
//
// A file is sealed as a whole, so all files share one format, and a field that is added later cannot be
// forgotten. A sealed file names the path of its key, because commands run in shells that lack the
// service's environment. The server never follows that path, so a lost setting is noticed.
//
// A node that has a key seals its folders once the cluster serves, because releases up to 0.3 cannot read them. It records
// in group 0 that the cluster's keys have been on a drive in plaintext, and only afterwards seals: a crash in between
// repeats the record, and never loses it. Each file is replaced atomically, and a start accepts any mix of both forms.
//
// The record lets status ask for a key rotation, except in a cluster that was created sealed.
//
// follow.go changes the key while the node runs.
package sealing

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/storage/folder"
)

const (
	checkInterval = time.Second // reads only memory, unless something is to be done
	fileInterval  = time.Minute // between two looks at the root credential, which operators replace by hand
	execTimeout   = 30 * time.Second
)

// Drives writes the node's state files.
type Drives interface {
	// Share stores a file in every folder, including those that open later. It encodes value at each write.
	Share(ctx context.Context, name string, value any) error
	EachFolder(ctx context.Context, write func(dir string) error) error
}

// Config holds what a Sealer needs.
type Config struct {
	Key         *pki.NodeKey // as read at the start; nil if the node has none
	Region      string       // the only one that the node accepts, or ""
	Credentials *pki.Credentials
	Source      cluster.Source
	Drives      Drives
	Log         *slog.Logger
}

// Sealer keeps one node's folders sealed. Check must not be called concurrently with itself.
type Sealer struct {
	cfg       Config
	sealed    atomic.Bool // the conversion is complete
	shared    bool        // this process has written the sealed credentials
	keys      folder.Keys // as last saved
	filesSeen time.Time
	sync      func(path string) error // syncFile, except in tests

	mu struct {
		sync.Mutex
		file   *pki.NodeKey // the key file's content; nil while it must not be adopted
		needed []string     // the IDs of the keys with which a working folder may be sealed
		keyID  string
	}
}

// New returns a Sealer. Run starts it.
func New(cfg Config) *Sealer {
	s := &Sealer{cfg: cfg, sync: syncFile}
	s.mu.file = cfg.Key
	s.mu.needed = cfg.Credentials.NodeKey().IDs() // any line may have opened a folder
	s.sealed.Store(cfg.Credentials.Sealed())
	return s
}

// State returns what the node reports of its folders.
func (s *Sealer) State() condition.Sealing {
	switch {
	case s.sealed.Load():
		return condition.Sealed
	case s.cfg.Key != nil:
		return condition.SealingDue
	}
	return condition.NotSealed
}

// Run calls Check until ctx ends, and less often while that fails.
func (s *Sealer) Run(ctx context.Context) {
	for wait := time.Duration(0); retry.Pause(ctx, cadence.Align(wait)); {
		if err := s.Check(ctx, time.Now()); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("could not update the sealed secrets; retrying", "error", err)
			wait = retry.Next(wait, checkInterval, fileInterval)
		} else {
			wait = checkInterval
		}
	}
}

// Check does whatever is left to do. A drive that fails does not keep it from the other steps.
func (s *Sealer) Check(ctx context.Context, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, execTimeout)
	defer cancel()
	creds, v := s.cfg.Credentials, s.cfg.Source.View()
	if s.hasFile() && !creds.Sealed() {
		if err := cluster.RecordUnsealed(ctx, s.cfg.Source); err != nil {
			return err
		}
		s.adopt()
	} else if creds.Sealed() {
		s.adopt()
	}
	err := s.saveKeysFile(ctx)
	if !creds.Sealed() {
		return err
	}
	err = errors.Join(err, s.sealFiles(ctx, now))
	if len(v.Secrets().GossipKey) > 0 { // Reseal removes it with the first root key's plaintext
		err = errors.Join(err, cluster.Reseal(ctx, s.cfg.Source, creds))
	}
	return err
}

func (s *Sealer) saveKeysFile(ctx context.Context) error {
	keys := folder.KeysOf(s.cfg.Credentials)
	if keys == s.keys {
		return nil
	}
	if err := s.cfg.Drives.Share(ctx, folder.KeysFile, folder.LiveKeys{Of: s.cfg.Credentials}); err != nil {
		return err
	}
	s.keys = keys
	return nil
}

// sealFiles rewrites the credentials once in each process, because a folder may have missed the conversion, and once
// for each new key.
func (s *Sealer) sealFiles(ctx context.Context, now time.Time) error {
	if s.shared && now.Sub(s.filesSeen) < fileInterval {
		return nil
	}
	key := s.cfg.Credentials.NodeKey()
	var err error
	if !s.shared {
		err = s.cfg.Drives.Share(ctx, pki.CredentialsFile, s.cfg.Credentials)
		s.shared = err == nil
	}
	var reached atomic.Bool
	err = errors.Join(err, s.cfg.Drives.EachFolder(ctx, func(dir string) error {
		reached.Store(true)
		if err := folder.SealRootCredential(dir, key, s.cfg.Region); !errors.Is(err, pki.ErrNodeKey) {
			return err
		}
		return nil // it is sealed, with a key that was lost
	}))
	if err != nil {
		return err
	}
	if !reached.Load() { // broken drives are skipped without an error, and one folder must have the key before it is reported
		s.shared = false
		return errors.New("no data folder can be written")
	}
	s.filesSeen = now
	s.finish(key)
	if !s.sealed.Swap(true) {
		s.cfg.Log.Info("sealed the secrets in the data folders with the node key")
	}
	return nil
}
