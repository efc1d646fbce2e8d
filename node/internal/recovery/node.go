package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"sync"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
)

// Node is the locked data folders of a stopped node. It is safe for concurrent use.
type Node struct {
	set      *folder.Set
	folders  []folder.Folder
	creds    *pki.Credentials
	reissued bool        // creds come from the backup, and are not in the folders yet
	former   pki.Keyring // the keys that BackupOptions.NewKeys replaces, if they could be read
	backup   *backupFile
	failures folder.Failures
	names    *dnscache.Cache

	mu struct {
		sync.Mutex
		report *report
		dirty  bool            // the folders have changed since the report
		config []byte          // the rows of the most advanced replica of group 0
		names  ident.NodeNames // from those rows
	}
}

// report is what a node's folders hold.
type report struct {
	Session   ident.ID // names this report in later requests
	Node      ident.Node
	Name      string
	Level     uint32 // the newest format level of the node's binary; 0 up to release 0.6
	Recovery  folder.Recovery
	Keys      keysReport
	Addresses folder.Seeds
	Drives    []driveReport
	Replicas  []replicaReport
}

type driveReport struct {
	cluster.Drive        // Generation is the highest in any replica ID that the drive has had
	Damage        string // why its metadata store cannot be used any more
	SetAside      string // the name that the damaged store gets
}

type replicaReport struct {
	host.StoredReplica
	Newest int64 // the time of its last command, in Unix milliseconds
	Spans  []metadata.Span
	// SetAside is the name that the replica's store has or gets because it is damaged. Such a replica can only be copied.
	SetAside string
}

// ahead reports whether r would win a Raft election against o.
func (r *replicaReport) ahead(o *replicaReport) bool {
	return r.LastTerm > o.LastTerm || (r.LastTerm == o.LastTerm && r.LastIndex > o.LastIndex)
}

// Open locks a node's folders, and reads and verifies their metadata and the backup, if one is given. It changes nothing.
// nodeKeyFile may be empty: the folders say where the node had its key.
func Open(dirs []string, nodeKeyFile string, from BackupOptions) (_ *Node, err error) {
	set, err := folder.Scan(folder.Options{Dirs: dirs, Existing: true, AllowSharedDevice: true})
	if err != nil {
		return nil, err
	}
	n := &Node{set: set, folders: set.Usable(), names: dnscache.New(0)}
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
	n.failures = folder.ReadFailures(n.folders...)
	for _, f := range n.folders {
		if failure := n.failure(f); failure != nil && failure.Mount != "" && !folder.MountOf(f.Dir).ID.Follows(failure.Mount) {
			return nil, fmt.Errorf("drive %d at %s failed a write and was not remounted since: unmount, check and mount its file system, "+
				"or reboot; omit the folder if the drive is lost", f.Drive, f.Dir)
		}
	}
	if err := n.openKeys(dirs, nodeKeyFile, from); err != nil {
		return nil, err
	}
	_, err = n.inspectLocked()
	return n, err
}

// failure returns the failed write from which a drive has not returned, or nil.
func (n *Node) failure(f folder.Folder) *folder.Failure { return n.failures.Open(f, f.Returned()) }

// Name returns the node's name.
func (n *Node) Name() string { return n.folders[0].NodeName }

// Close releases the folders.
func (n *Node) Close() {
	n.set.Close()
	if n.backup != nil {
		_ = n.backup.file.Close() // it was only read
	}
}

func openStore(dir string, readOnly bool) (*host.Offline, error) {
	config, groups := cluster.NewMachine(cluster.MachineConfig{}), metadata.NewMachine()
	return host.OpenOffline(host.Config{Dir: dir, StateMachines: func(g ident.Group) host.StateMachine {
		if g == 0 {
			return config
		}
		return groups
	}}, readOnly)
}

// inspectLocked returns the report. It reads the folders again if they have changed.
func (n *Node) inspectLocked() (*report, error) {
	if n.mu.report != nil && !n.mu.dirty {
		return n.mu.report, nil
	}
	r := &report{Session: ident.New(), Node: n.creds.Node, Name: n.Name(), Level: format.Newest, Recovery: n.set.Recovery,
		Keys: reportKeys(n.creds.Keyring()), Addresses: folder.Seeds{}}
	var newest configCopy
	for _, f := range n.folders {
		d := driveReport{ID: f.Drive, UUID: f.DriveUUID, Incarnation: f.Incarnation, Path: f.Dir, Capacity: folder.Capacity(f.Dir)}
		content, err := inspectDrive(f, &d, n.failure(f), n.set.Recovery.Pending)
		if err != nil {
			return nil, fmt.Errorf("data folder %s: %w", f.Dir, err)
		}
		newest.keepNewer(content.config)
		var created map[ident.Group]uint64
		if err := folder.ReadState(f.Dir, folder.ReplicasFile, &created); err != nil && !errors.Is(err, fs.ErrNotExist) && !oerr.IsCorrupt(err) {
			return nil, err
		}
		for _, id := range created {
			d.Generation = max(d.Generation, host.ReplicaGeneration(id))
		}
		for _, rep := range content.replicas {
			d.Generation = max(d.Generation, host.ReplicaGeneration(rep.Replica))
		}
		var seeds folder.Seeds
		if folder.ReadState(f.Dir, folder.SeedsFile, &seeds) == nil { // they are only hints
			maps.Copy(r.Addresses, seeds)
		}
		r.Drives, r.Replicas = append(r.Drives, d), append(r.Replicas, content.replicas...)
	}
	if newest.view != nil {
		maps.Copy(r.Addresses, folder.SeedsOf(newest.view, 0))
		n.mu.names = newest.view.NodeNames()
	}
	n.mu.report = r
	n.mu.config = newest.rows
	n.mu.dirty = false
	return r, nil
}

func readSpans(rows host.Reader) ([]metadata.Span, error) {
	a, err := metadata.Ask(rows, &metadata.Query{Op: metadata.QuerySpans})
	if err != nil {
		return nil, err
	}
	return a.Spans, nil
}
