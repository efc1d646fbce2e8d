// Package backup writes and reads backup files: the rows of every metadata group and the cluster's keys. The content is
// encrypted to the operator's key with age. Anyone who has the public key can encrypt, so the cluster's CA signs the
// file as well. docs/formats/backup.md has the byte tables.
//
// frame.go is the outer layer, which can be checked without a key. writer.go and reader.go handle the content, and key.go
// the operator's key. Memory use does not depend on the size of a file. Writers and Readers are not safe for concurrent use.
package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"time"

	"objstore/internal/ident"
)

// The reasons for refusing a file. Errors wrap at most one of them; any other error is a failure to read.
var (
	ErrNotBackup    = errors.New("not an objstore backup")
	ErrNewerFormat  = errors.New("the backup needs a newer objstore")
	ErrOtherCluster = errors.New("the backup is not from this cluster")
	ErrWrongKey     = errors.New("the backup is encrypted with another key")
	ErrTruncated    = errors.New("the backup is incomplete")
	ErrDamaged      = errors.New("the backup is damaged")
)

// MaxRowBytes limits the key and value of one row together. A larger row could not be replicated.
const MaxRowBytes = 16 << 20

// Origin identifies a cluster. Every data folder has both values in its credentials (pki.Credentials).
type Origin struct {
	Cluster ident.ID `json:"cluster_id"`
	CACert  []byte   `json:"ca_cert"` // DER; its key signs the file
	// OtherCAs are the CAs that the cluster had before a key rotation, or is about to use. A reader accepts them too.
	OtherCAs [][]byte `json:"-"`
}

// Fingerprint returns the SHA-256 of the CA certificate in hex, as in a join token.
func (o Origin) Fingerprint() string {
	sum := sha256.Sum256(o.CACert)
	return hex.EncodeToString(sum[:])
}

// Header describes a backup. It is signed but not encrypted.
type Header struct {
	Origin
	Format uint32        `json:"format"` // the cluster's format level
	Time   time.Time     `json:"time"`   // when the backup began
	Groups []ident.Group `json:"groups"` // in file order: ascending, and then group 0
	KeyID  string        `json:"key_id"` // PublicKey.ID; set by NewWriter
	// MasterKeys names the master keys and versions that the cluster needed at Time.
	MasterKeys []string `json:"master_keys,omitempty"`
}

func (h *Header) validate() error {
	n := len(h.Groups)
	if h.Cluster.IsZero() || h.Format == 0 || n == 0 || h.Groups[n-1] != 0 {
		return errors.New("the header lacks the cluster ID, the format level or group 0")
	}
	var last ident.Group
	for _, g := range h.Groups[:n-1] {
		if g <= last {
			return errors.New("the header's groups are out of order")
		}
		last = g
	}
	return nil
}

// Keys are the secrets that a node keeps outside group 0. Group 0's rows hold the rest: the root credential, and the
// CA's key, sealed with Seal.
type Keys struct {
	Seal   []byte `json:"seal_key"`
	Gossip []byte `json:"gossip_key"`
	// PreviousSeal is set during a key rotation, while some rows may still be sealed with it.
	PreviousSeal []byte `json:"previous_seal_key,omitempty"`
}

// String keeps the keys out of logs.
func (Keys) String() string { return "**redacted**" }

// GoString keeps the keys out of %#v.
func (Keys) GoString() string { return "**redacted**" }

// Snapshot says which state of a group the rows are.
type Snapshot struct {
	Group ident.Group `json:"group"`
	Index uint64      `json:"index"` // of the last applied entry
	Term  uint64      `json:"term"`  // of that entry
	Time  time.Time   `json:"time"`  // every write acknowledged before this time is included; stored in milliseconds
}

// GroupSummary is a group of a verified file.
type GroupSummary struct {
	Snapshot
	Rows uint64 `json:"rows"`
}

// Summary describes a verified file.
type Summary struct {
	Header    Header
	Bytes     int64          // of the file
	Snapshots []GroupSummary // in file order; nil if the file was verified without the secret key
}

// Progress is how much of a file has been read.
type Progress struct {
	Bytes              int64
	GroupsDone, Groups int
}

// Record types of the decrypted content.
const (
	recordKeys  = 1
	recordGroup = 2
	recordRow   = 3

	groupRecordBytes = 28
)
