package folder

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// RecoveryFile is in every folder that took part in a disaster recovery, and in those of a node that learned it was shut out.
const RecoveryFile = "recovery.json"

// Recovery is the content of RecoveryFile. It protects a node that cannot read group 0 from the lost nodes.
type Recovery struct {
	// Pending means that objstore recover has begun to change the cluster and has not finished. The node must not start.
	Pending bool  `json:"pending,omitempty"`
	Began   int64 `json:"began,omitempty"` // Unix milliseconds
	cluster.Exclusion
}

// Refusal returns an error if the recovery has shut the node out.
func (r Recovery) Refusal(self ident.Node) error {
	if !r.Excludes(self) {
		return nil
	}
	return &ExpelledError{Reason: fmt.Sprintf("the disaster recovery of %s declared this node lost, and it can never rejoin: "+
		"empty its data folders and join with a new token (docs/operations/recovery.md)", time.UnixMilli(r.Began).UTC().Format(time.RFC3339))}
}

// readRecovery sets s.Recovery to the newest record in the folders, and rejects the folders of drives that it gave up.
// A file that cannot be read makes its folder unusable.
func (s *Set) readRecovery() {
	pending := false
	for i := range s.Entries {
		e := &s.Entries[i]
		if e.Drive == 0 || e.Err != nil {
			continue
		}
		var r Recovery
		if err := ReadState(e.Dir, RecoveryFile, &r); err != nil && !errors.Is(err, fs.ErrNotExist) {
			e.Release()
			e.Err = err
			continue
		}
		pending = pending || r.Pending
		if r.LastNode > s.Recovery.LastNode {
			s.Recovery = r
		}
	}
	s.Recovery.Pending = pending
	for i := range s.Entries {
		if e := &s.Entries[i]; e.Drive != 0 && slices.Contains(s.Recovery.LostDrives, e.DriveUUID) {
			e.Release()
			e.Err = oerr.Errorf("folder.scan", oerr.WrongIncarnation, "data folder %s holds drive %d, which a disaster recovery declared lost: replace the drive", e.Dir, e.Drive)
		}
	}
}

// ExpelledError means that the cluster has removed the node or declared it lost. No later start on
// the same data folders can succeed.
type ExpelledError struct{ Reason string }

func (e *ExpelledError) Error() string { return e.Reason }
