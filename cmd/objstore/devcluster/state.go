package devcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"objstore/internal/base/parse"
	"objstore/internal/edge/certpin"
	"objstore/keys/nodekey"
)

// State is dev.json: what a running dev cluster is and how to reach it. It exists only while every node was ready.
type State struct {
	AccessKey string      `json:"access_key"`
	SecretKey string      `json:"secret_key"`
	Region    string      `json:"region"`
	Nodes     []NodeState `json:"nodes"`
}

// NodeState is one node. The pid is that of its last process, which may be dead.
type NodeState struct {
	Name      string   `json:"name"`
	PID       int      `json:"pid"`
	S3        string   `json:"s3"`        // http://IP:PORT
	Admin     string   `json:"admin"`     // http://IP:PORT
	Internode string   `json:"internode"` // IP:PORT
	Data      []string `json:"data"`      // absolute paths
}

// Credentials is credentials.json: the root credential.
type Credentials struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Region    string `json:"region"`
}

const (
	stateFile      = "dev.json"
	credentialFile = "credentials.json"
	layoutFile     = "layout.json"
	lockFile       = "lock"
	socketFile     = "dev.sock"
	identityFile   = "objstore.json" // on each drive; written by the server
)

// ReadState reads the dev.json of a running dev cluster in dir.
func ReadState(dir string) (*State, error) {
	s := new(State)
	err := parse.JSONFile(filepath.Join(dir, stateFile), s)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("no dev cluster is running in %s: %w", dir, err)
	}
	if err == nil && len(s.Nodes) == 0 {
		err = fmt.Errorf("%s: read no nodes, expected at least one", filepath.Join(dir, stateFile))
	}
	return s, err
}

// checkNotForeign refuses a folder in which a dev cluster would replace files that are not its own.
func checkNotForeign(dir string) error {
	if _, err := os.Lstat(filepath.Join(dir, identityFile)); err == nil {
		return fmt.Errorf("%s is a node's data folder; give --dir a new folder", dir)
	}
	if _, err := ReadCredentials(dir); err == nil {
		return nil // objstore dev has run here, and writes them before the other two
	}
	if _, err := os.Lstat(filepath.Join(dir, lockFile)); err == nil {
		return nil // the same, but the start must report the credentials
	}
	for _, name := range []string{stateFile, layoutFile} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return fmt.Errorf("%s is not from objstore dev, which would replace it; give --dir a new folder", filepath.Join(dir, name))
		}
	}
	return nil
}

// Endpoints is endpoints.json: where the node of a data folder serves. The server writes it at each start.
type Endpoints struct {
	S3    string `json:"s3"`
	Admin string `json:"admin"`

	CertFile   string `json:"cert_file,omitempty"`   // the absolute path of the node's HTTPS certificate
	CertSHA256 string `json:"cert_sha256,omitempty"` // the fingerprint of the one that it served lately
}

// Pins returns the SHA-256 fingerprints of the certificates that the node may serve. During a renewal, there are two.
func (e *Endpoints) Pins() []string {
	if e.CertSHA256 == "" {
		return nil
	}
	if renewed, err := certpin.OfFile(e.CertFile); err == nil {
		return []string{e.CertSHA256, renewed}
	}
	return []string{e.CertSHA256}
}

// ReadEndpoints reads dir/endpoints.json.
func ReadEndpoints(dir string) (*Endpoints, error) {
	e := new(Endpoints)
	return e, parse.JSONFile(filepath.Join(dir, "endpoints.json"), e)
}

// ReadCredentials reads dir/credentials.json. If that is sealed, it reads the node key too: from OBJ_NODE_KEY_FILE, or else
// from where the node has it.
func ReadCredentials(dir string) (*Credentials, error) {
	c := new(Credentials)
	path := filepath.Join(dir, credentialFile)
	if err := nodekey.ReadJSON(path, c); err != nil {
		return c, err
	}
	c.AccessKey, c.Region = parse.Trim(c.AccessKey), parse.Trim(c.Region)
	if c.AccessKey == "" {
		return c, fmt.Errorf("%s: access_key is missing or empty", path)
	}
	if c.SecretKey == "" {
		return c, fmt.Errorf("%s: secret_key is missing or empty", path)
	}
	if _, err := parse.Secret(c.SecretKey); err != nil {
		return c, fmt.Errorf("%s: secret_key: %w", path, err)
	}
	return c, nil
}

// Where is how a running dev cluster, or the server of a data folder, is reached, and as whom.
type Where struct {
	Credentials
	S3, Admin []string // http://HOST:PORT; empty for a folder whose server is not known
	Pins      []string // see Endpoints.Pins
}

// ReadWhere reads what dir says: the dev.json of a running dev cluster, or the credentials.json and endpoints.json of a
// data folder. A credentials.json without a region leaves it empty.
func ReadWhere(dir string) (*Where, error) {
	s, err := ReadState(dir)
	if err == nil {
		w := &Where{Credentials: Credentials{s.AccessKey, s.SecretKey, s.Region}}
		for _, n := range s.Nodes {
			w.S3, w.Admin = append(w.S3, n.S3), append(w.Admin, n.Admin)
		}
		return w, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	c, err := ReadCredentials(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s has no %s, and no dev cluster is running there; use a data folder of the cluster's first node; "+
			"on any other node, put your copy of that file into a data folder, "+
			"or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: %w", dir, credentialFile, fs.ErrNotExist)
	}
	if err != nil {
		return nil, err
	}
	w := &Where{Credentials: *c}
	ep, err := ReadEndpoints(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return w, nil // a folder of a dev cluster that is not running
	}
	if err == nil {
		w.S3, w.Admin = []string{ep.S3}, []string{ep.Admin}
		w.Pins = ep.Pins()
	}
	return w, err
}

// writeJSON replaces path in one step, readable by the owner only.
func writeJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	tmp := path + ".tmp"
	if err := os.WriteFile(tmp, append(b, '\n'), 0o600); err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return errors.Join(err, os.Remove(tmp))
	}
	return nil
}

// removeIfThere removes a file that may not exist.
func removeIfThere(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
