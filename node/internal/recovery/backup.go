package recovery

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/backup"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/node/internal/storage/replicas"
)

// BackupOptions name a backup file and the file with its secret key. The zero value means no backup.
type BackupOptions struct {
	Path, KeyFile string
	CAFingerprint string // of the cluster's CA, in hex; required if the node has lost its credentials
	NewKeys       bool   // replace the cluster's keys with some that are derived from the backup and its key
}

// backupFile is a verified backup file, and what a plan needs to know of it.
type backupFile struct {
	file   *os.File
	key    *backup.Key
	origin backup.Origin
	keys   backup.Keys
	groups map[ident.Group]backup.Snapshot
	spans  map[ident.Group][]metadata.Span
	config []byte // the rows of group 0
	view   *cluster.View

	header backup.Header
}

// openBackup verifies a backup. It must be signed by a CA that creds know. Without creds, the operator must name the CA.
func openBackup(o BackupOptions, clusterID ident.ID, creds *pki.Credentials) (_ *backupFile, err error) {
	b := &backupFile{origin: backup.Origin{Cluster: clusterID}, groups: map[ident.Group]backup.Snapshot{}, spans: map[ident.Group][]metadata.Span{}}
	if b.key, err = backup.ReadKey(o.KeyFile); err != nil {
		return nil, err
	}
	if b.file, err = os.Open(o.Path); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = b.file.Close() // it was only read
		}
	}()
	if creds != nil && (!o.NewKeys || o.CAFingerprint == "") {
		b.origin = OriginOf(creds)
	} else {
		summary, err := backup.Verify(b.file, backup.VerifyOptions{})
		if err != nil {
			return nil, err
		}
		if summary.Header.Cluster == clusterID && o.CAFingerprint == "" {
			return nil, errors.New("this node has lost its node.json, so it cannot tell who signed the backup: " +
				"pass --ca-fingerprint with the value that objstore admin backup printed when it took a backup")
		}
		b.origin.CACert = summary.Header.CACert
	}
	if err := b.each(b.note); err != nil {
		return nil, err
	}
	if o.CAFingerprint != "" && !strings.EqualFold(o.CAFingerprint, b.header.Fingerprint()) {
		return nil, fmt.Errorf("%w, or --ca-fingerprint is wrong", backup.ErrOtherCluster)
	}
	rows, err := replicas.ReadRows(b.config)
	if err != nil {
		return nil, err
	}
	b.view, err = cluster.LoadView(rows)
	return b, err
}

// each calls f for every group in the file. The rows are authentic only if it returns nil.
func (b *backupFile) each(f func(backup.Snapshot, *backup.Reader) error) error {
	r, summary, err := backup.Open(b.file, b.key, b.origin, nil)
	if err != nil {
		return err
	}
	b.keys, b.header = r.Keys(), summary.Header
	for {
		s, err := r.NextGroup()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := f(s, r); err != nil {
			return err
		}
	}
}

// note keeps the rows of group 0, and the spans of the other groups.
func (b *backupFile) note(s backup.Snapshot, r *backup.Reader) error {
	b.groups[s.Group] = s
	var kept []byte
	err := r.Rows(func(key, value []byte) error {
		if s.Group == 0 || metadata.IsSpanRow(key) {
			kept = replicas.AppendRow(kept, key, value)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if s.Group == 0 {
		b.config = kept
		return nil
	}
	rows, err := replicas.ReadRows(kept)
	if err == nil {
		b.spans[s.Group], err = readSpans(rows)
	}
	return err
}

// restore creates the coordinator's replicas of the groups that come from the backup, or begin empty. No replica exists before
// the whole file has been authenticated again.
func (n *Node) restore(groups []groupPlan) error {
	var restarts []host.Restart
	fromBackup := map[ident.Group]ident.Drive{}
	err := n.withStores(func(store storeOf) error {
		for _, g := range groups {
			if g.ID == 0 || (g.source != cluster.SourceBackup && g.source != cluster.SourceEmpty) {
				continue
			}
			restarts = append(restarts, g.restart(0))
			if g.source == cluster.SourceBackup {
				fromBackup[g.ID] = g.members[0].Drive
				continue
			}
			s, err := store(g.members[0].Drive)
			if err != nil {
				return err
			}
			if err := s.Destroy(g.ID); err != nil {
				return err
			}
		}
		if len(fromBackup) == 0 {
			return nil
		}
		return n.stage(store, fromBackup)
	})
	if err != nil {
		return err
	}
	return n.restart(restarts, (*host.Offline).Activate)
}

func (n *Node) stage(store storeOf, drives map[ident.Group]ident.Drive) error {
	return n.backup.each(func(snapshot backup.Snapshot, r *backup.Reader) error {
		if planned := n.backup.groups[snapshot.Group]; snapshot.Index != planned.Index || !snapshot.Time.Equal(planned.Time) {
			return fmt.Errorf("%s has changed since the plan was made", n.backup.file.Name())
		}
		d, ok := drives[snapshot.Group]
		if !ok {
			return nil
		}
		s, err := store(d)
		if err != nil {
			return err
		}
		return s.Stage(snapshot.Group, r.Rows)
	})
}
