package iamimport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/iam"
	"objstore/internal/backup"
	"objstore/metadata/host"
)

// maxViewBytes is far above what the limits of group 0 allow.
const maxViewBytes = 1 << 30

// Backup is the state of group 0 in a verified backup.
type Backup struct {
	view *cluster.View
	keys backup.Keys
	time time.Time
}

// ReadBackup reads a whole backup file. Anyone with the public key can write a backup that has an
// administrator, so the file must be signed by the CA with the given fingerprint.
func ReadBackup(file io.ReadSeeker, key *backup.Key, fingerprint string, progress func(backup.Progress)) (*Backup, error) {
	header, err := backup.ReadHeader(file)
	if err != nil {
		return nil, err
	}
	if !strings.EqualFold(header.Fingerprint(), fingerprint) {
		return nil, errors.New("it is not signed by the CA that --ca-fingerprint names; " +
			"use the value that objstore admin backup printed when it took this backup")
	}
	r, summary, err := backup.Open(file, key, header.Origin, progress)
	if err != nil {
		return nil, err
	}
	var kept rows
	for {
		s, err := r.NextGroup()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && s.Group == 0 {
			err = r.Rows(kept.add)
		}
		if err != nil {
			return nil, err
		}
	}
	view, err := cluster.LoadView(&kept)
	return &Backup{view, r.Keys(), summary.Header.Time.UTC()}, err
}

// identities returns what the admin API of the backup's cluster would have.
func (b *Backup) identities(ctx context.Context) (admin.Identities, error) {
	return iam.New(iam.Config{Source: fixedView{b.view}}).Directory(ctx)
}

func (b *Backup) secretOf(accessKey string) (string, error) {
	c := b.view.Keys[accessKey]
	secret, err := c.OpenSecret(b.keys.Seal, b.view.ClusterID)
	if err != nil && b.keys.PreviousSeal != nil {
		secret, err = c.OpenSecret(b.keys.PreviousSeal, b.view.ClusterID)
	}
	return string(secret), err
}

// fixedView is a cluster.Source that never changes.
type fixedView struct{ view *cluster.View }

func (f fixedView) View() *cluster.View                         { return f.view }
func (f fixedView) Sync(context.Context) (*cluster.View, error) { return f.view, nil }

func (fixedView) Exec(context.Context, *cluster.Command) (cluster.CommandResult, error) {
	return cluster.CommandResult{}, errors.ErrUnsupported
}

// rows is a host.Reader of rows that were added in key order. A copy of it is its iterator.
type rows struct {
	keys, values [][]byte
	size, at     int
}

func (r *rows) add(key, value []byte) error {
	r.size += len(key) + len(value)
	if r.size > maxViewBytes {
		return fmt.Errorf("%w: group 0 has more than %d MiB", backup.ErrDamaged, maxViewBytes>>20)
	}
	r.keys = append(r.keys, bytes.Clone(key))
	r.values = append(r.values, bytes.Clone(value))
	return nil
}

func (r *rows) search(key []byte) (int, bool) {
	return slices.BinarySearchFunc(r.keys, key, bytes.Compare)
}

func (r *rows) Get(key []byte) ([]byte, bool, error) {
	if i, ok := r.search(key); ok {
		return r.values[i], true, nil
	}
	return nil, false, nil
}

func (r *rows) Iter(lower, upper []byte) (host.Iterator, error) {
	if lower != nil || upper != nil {
		return nil, errors.ErrUnsupported // cluster.LoadView reads all rows
	}
	return &rows{keys: r.keys, values: r.values, at: -1}, nil
}

func (r *rows) Next() bool {
	r.at++
	return r.at < len(r.keys)
}

func (r *rows) SeekGE(key []byte) bool {
	r.at, _ = r.search(key)
	return r.at < len(r.keys)
}

func (r *rows) Key() []byte   { return r.keys[r.at] }
func (r *rows) Value() []byte { return r.values[r.at] }
func (r *rows) Close() error  { return nil }
