// Package kms wraps bucket keys with master keys that stay outside the cluster.
// docs/formats/keys.md specifies what is stored. Everything here is safe for concurrent use.
//
//	kms.go      the choice of a backend, and errors
//	file.go     master keys derived from a key file
//	vault.go    master keys in the transit engine of Vault or OpenBao
//	version.go  the names of versions
//	fault.go    whether a failure is this node's fault or a revocation
//	keyring.go  the keys that group 0 lists, and which version of each is in use
package kms

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"objstore/cluster"
	"objstore/internal/base/parse"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
)

// Backend holds master keys. The version "" is the newest. Vault always wraps with its newest
// version, which all nodes can use at once.
type Backend interface {
	generate(ctx context.Context, name, version string) (sse.Key, []byte, error)
	unwrap(ctx context.Context, name string, wrapped []byte) (sse.Key, error)
	rewrap(ctx context.Context, name, version string, wrapped []byte) ([]byte, error)
}

// Config says where the master keys are.
type Config struct {
	KeyFile                               string
	VaultURL, VaultTokenFile, VaultCAFile string
	DataDirs                              []string // must hold neither the key file nor the token
}

// Open returns the configured backend, or nil if there is none. It does not contact Vault.
func Open(cfg Config) (Backend, error) {
	switch {
	case cfg.VaultURL != "":
		return openVault(cfg)
	case cfg.KeyFile != "":
		f := keyFile{newSecretFile("OBJ_KMS_KEY_FILE", cfg.KeyFile, cfg.DataDirs)}
		_, err := f.keys()
		return f, err
	}
	return nil, nil
}

// CheckFiles returns the problems of all configured files. Unlike Open, it needs the Vault token now.
func CheckFiles(cfg Config) error {
	var key, token error
	if cfg.KeyFile != "" {
		_, key = Open(Config{KeyFile: cfg.KeyFile, DataDirs: cfg.DataDirs})
	}
	if cfg.VaultTokenFile != "" {
		_, token = readToken(tokenFile(cfg))
	}
	_, roots := readRoots(cfg.VaultCAFile)
	return errors.Join(key, token, roots)
}

// failure keeps paths, addresses and Vault's own words out of the text that S3 clients see.
type failure struct {
	public string
	cause  error
	lacked string // the version that this node does not have, if that is the failure
}

func (f failure) Error() string { return f.public }

func fail(kind oerr.Kind, cause error, format string, args ...any) error {
	return oerr.E("kms", kind, failure{public: fmt.Sprintf(format, args...), cause: cause})
}

// Explain returns the text of an error for administrators. It contains no secret.
func Explain(err error) string {
	if f, ok := errors.AsType[failure](err); ok && f.cause != nil {
		return f.public + ": " + oerr.Message(f.cause)
	}
	return oerr.Message(err)
}

// secretFile is read at each use, so that a new key or token needs no restart.
type secretFile struct {
	setting, path string
	dataDirs      []os.FileInfo // as of the start, so that a drive that hangs blocks no read
}

func newSecretFile(setting, path string, dataDirs []string) secretFile {
	f := secretFile{setting: setting, path: path}
	for _, dir := range dataDirs {
		if info, err := os.Stat(dir); err == nil { // the node reports an unusable folder itself
			f.dataDirs = append(f.dataDirs, info)
		}
	}
	return f
}

func (f secretFile) read() (string, error) {
	var text []byte
	err := f.checkPlace()
	if err == nil {
		text, err = parse.TextFile(f.path)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", f.setting, err)
	}
	return string(text), nil
}

// checkPlace refuses a file that would be stolen together with the data. It compares inodes,
// because links and bind mounts give a folder several names.
func (f secretFile) checkPlace() error {
	if info, err := os.Stat(f.path); err != nil {
		return err
	} else if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", f.path)
	}
	path, err := filepath.EvalSymlinks(f.path)
	if err != nil {
		return err
	}
	var child os.FileInfo
	for dir := filepath.Dir(path); ; dir += "/.." {
		parent, err := os.Stat(dir)
		if err != nil || os.SameFile(parent, child) {
			return err
		}
		if hasIdentity(dir) || slices.ContainsFunc(f.dataDirs, func(data os.FileInfo) bool { return os.SameFile(parent, data) }) {
			return fmt.Errorf("%s is in the data folder %s, where it protects nothing: move it off the data drives",
				f.path, filepath.Clean(dir))
		}
		child = parent
	}
}

// hasIdentity recognizes an added drive, which is not on the node's command line.
func hasIdentity(dir string) bool {
	text, err := parse.TextFile(filepath.Join(dir, cluster.IdentityFile))
	if err == nil {
		_, err = cluster.DecodeIdentity(text)
	}
	return err == nil
}
