// Package recovery implements objstore recover, which restarts the Raft groups that have lost their majority
// (docs/decisions/0012-offline-recovery.md).
//
// Every surviving node is stopped and opens its folders as a Node (node.go, steps.go). One of them coordinates, and the
// others wait for it (peer.go). The coordinator collects their reports (survey.go), reads the backup (backup.go), makes a
// plan (plan.go, print.go), and applies it in rounds (apply.go). Nothing is written before the first round. A plan depends
// only on what the folders hold, so an interrupted recovery is simply run again.
package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/cmd/objstore/internal/folder"
	"objstore/cmd/objstore/internal/replicas"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
)

// Node is the locked data folders of a stopped node. It is safe for concurrent use.
type Node struct {
	set      *folder.Set
	folders  []folder.Folder
	creds    *pki.Credentials
	reissued bool // creds come from the backup, and are not in the folders yet
	backup   *backupFile

	mu struct {
		sync.Mutex
		report *report // nil after a change
		config []byte  // the rows of the most advanced replica of group 0
	}
}

// report is what a node's folders hold.
type report struct {
	Session   ident.ID // names this report in later requests
	Node      ident.Node
	Name      string
	Recovery  folder.Recovery
	Addresses folder.Seeds
	Drives    []driveReport
	Replicas  []replicaReport
}

type driveReport struct {
	cluster.Drive        // Generation is the highest in any replica ID that the drive has had
	Damage        string // why its metadata store cannot be read
}

type replicaReport struct {
	host.StoredReplica
	Newest int64 // the time of its last command, in Unix milliseconds
	Spans  []metadata.Span
}

// ahead reports whether r would win a Raft election against o.
func (r *replicaReport) ahead(o *replicaReport) bool {
	return r.LastTerm > o.LastTerm || r.LastTerm == o.LastTerm && r.LastIndex > o.LastIndex
}

// Open locks a node's folders, and reads and verifies their metadata and the backup, if one is given. It changes nothing.
func Open(dirs []string, from BackupOptions) (_ *Node, err error) {
	set, err := folder.Scan(folder.Options{Dirs: dirs, Existing: true, AllowSharedDevice: true})
	if oerr.Is(err, oerr.Busy) {
		return nil, fmt.Errorf("%w; stop objstore on this node first", err)
	} else if err != nil {
		return nil, err
	}
	n := &Node{set: set, folders: set.Usable()}
	defer func() {
		if err != nil {
			n.Close()
		}
	}()
	for _, e := range set.Entries {
		if e.Err != nil && !e.Added {
			return nil, fmt.Errorf("%w; mount the drive, or omit the folder if the drive is lost", e.Err)
		}
	}
	if err := set.Recovery.Refusal(n.folders[0].Node); err != nil {
		return nil, err
	}
	n.creds, err = set.Credentials()
	if err != nil && from.Path == "" {
		return nil, fmt.Errorf("%w; pass --backup to have the node's certificate issued again", err)
	}
	if from.Path != "" {
		if n.backup, err = openBackup(from, n.folders[0].ClusterID, n.creds); err != nil {
			return nil, fmt.Errorf("%s: %w", from.Path, err)
		}
	}
	if n.reissued = n.creds == nil; n.reissued {
		if n.creds, err = n.backup.issue(n.folders[0].Node); err != nil {
			return nil, err
		}
	}
	_, err = n.inspectLocked()
	return n, err
}

// Name returns the node's name.
func (n *Node) Name() string { return n.folders[0].NodeName }

// Close releases the folders.
func (n *Node) Close() {
	n.set.Close()
	if n.backup != nil {
		_ = n.backup.file.Close() // it was only read
	}
}

func openStore(f folder.Folder, readOnly bool) (*host.Offline, error) {
	config, groups := cluster.NewMachine(cluster.MachineConfig{}), metadata.NewMachine()
	return host.OpenOffline(host.Config{Dir: filepath.Join(f.Dir, folder.MetaDir), StateMachines: func(g ident.Group) host.StateMachine {
		if g == 0 {
			return config
		}
		return groups
	}}, readOnly)
}

// inspectLocked returns the report. It reads the folders again if they have changed.
func (n *Node) inspectLocked() (*report, error) {
	if n.mu.report != nil {
		return n.mu.report, nil
	}
	r := &report{Session: ident.New(), Node: n.creds.Node, Name: n.Name(), Recovery: n.set.Recovery, Addresses: folder.Seeds{}}
	var newest configCopy
	for _, f := range n.folders {
		found, config, err := inspectStore(f)
		d := driveReport{Drive: cluster.Drive{ID: f.Drive, UUID: f.DriveUUID, Incarnation: f.Incarnation, Path: f.Dir, Capacity: folder.Capacity(f.Dir)}}
		switch {
		case oerr.IsCorrupt(err):
			d.Damage, found = oerr.Message(err), nil
		case err != nil:
			return nil, fmt.Errorf("data folder %s: %w", f.Dir, err)
		case config.rows != nil && (newest.rows == nil || config.of.ahead(&newest.of)):
			newest = config
		}
		var created map[ident.Group]uint64
		if err := folder.ReadState(f.Dir, folder.ReplicasFile, &created); err != nil && !errors.Is(err, fs.ErrNotExist) && !oerr.IsCorrupt(err) {
			return nil, err
		}
		for _, id := range created {
			d.Generation = max(d.Generation, host.ReplicaGeneration(id))
		}
		for _, rep := range found {
			d.Generation = max(d.Generation, host.ReplicaGeneration(rep.Replica))
		}
		var seeds folder.Seeds
		if folder.ReadState(f.Dir, folder.SeedsFile, &seeds) == nil { // they are only hints
			maps.Copy(r.Addresses, seeds)
		}
		r.Drives, r.Replicas = append(r.Drives, d), append(r.Replicas, found...)
	}
	if newest.view != nil {
		maps.Copy(r.Addresses, folder.SeedsOf(newest.view, 0))
	}
	n.mu.report, n.mu.config = r, newest.rows
	return r, nil
}

// configCopy is the content of a replica of group 0.
type configCopy struct {
	of   replicaReport
	rows []byte
	view *cluster.View
}

func inspectStore(f folder.Folder) (found []replicaReport, config configCopy, err error) {
	if !folder.Has(f.Dir, folder.MetaDir) {
		return nil, config, nil
	}
	store, err := openStore(f, true)
	if err != nil {
		return nil, config, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	all, err := store.Inspect(func(s *host.StoredReplica, rows host.Reader) (err error) {
		r := replicaReport{StoredReplica: *s}
		defer func() { found = append(found, r) }()
		if s.Group != 0 {
			if c, err := metadata.DecodeCommand(s.LastCommand); err == nil {
				r.Newest = c.Now
			}
			r.Spans, err = readSpans(rows)
			return err
		}
		if c, err := cluster.DecodeCommand(s.LastCommand); err == nil {
			r.Newest = c.Now
		}
		config.of = r
		if config.view, err = cluster.LoadView(rows); err == nil {
			config.rows, err = replicas.EncodeRows(rows)
		}
		return err
	})
	for _, s := range slices.DeleteFunc(all, func(s host.StoredReplica) bool { return s.Unusable == "" }) {
		found = append(found, replicaReport{StoredReplica: s})
	}
	return found, config, err
}

func readSpans(rows host.Reader) ([]metadata.Span, error) {
	a, err := metadata.Ask(rows, &metadata.Query{Op: metadata.QuerySpans})
	if err != nil {
		return nil, err
	}
	return a.Spans, nil
}
