package copier

import (
	"time"

	"objstore/metadata"
)

// ErrOverwrites answers Request.OnlyNew. No version was added.
var ErrOverwrites = Permanentf("the destination serves another version of the key")

// Request asks for one key to be brought up to date.
type Request struct {
	Key     string
	Markers bool // copy delete markers too, and follow deletions by ID

	Changed []string // IDs of the versions whose tags or locks a user has changed
	Relayed []string // and of those that another store's replication has changed
	Full    bool     // compare all versions

	// Unlocks names, by version ID, the locks whose change the log records. No others are weakened at
	// the destination, where someone may have set them.
	Unlocks map[string]Locks
	// Removed has the entries that users have deleted by their IDs, with the times of the deletions.
	Removed []Version

	Resync  bool // a comparison of all keys asks, so the log may never have seen the key's changes
	Listed  bool // no logged change names the key, so the source may never have had it
	Expires bool // a lifecycle rule of the source may have removed the whole key

	Recovered  time.Time // when the source's last disaster recovery began
	SenderWins time.Time // unless zero, what the destination had at that time is no conflict
	// ConflictSince is when the key was listed as a conflict. It is in the future if that has yet to happen.
	ConflictSince time.Time

	// IsReplica, unless nil, reports whether another store's replication wrote an entry of the source.
	IsReplica func(id string) (bool, error)

	// Fresh promises that nobody has tried to copy these changes before. A key with one version then
	// takes a single request. False is always safe.
	Fresh bool
	// Restored says that the source may be older than its copies, whose changed tags and locks are kept.
	// It does not apply to the versions in Changed.
	Restored bool
	// History, unless empty, is all of the key's versions, oldest first. It saves a listing.
	History []Version

	// BeforeSeq, unless 0, leaves the versions from this sequence number on to a later request.
	BeforeSeq uint64
	// Partial says that the key has later changes, which may be deletions by ID.
	Partial bool
	// OnlyNew forbids hiding a version that the destination serves.
	OnlyNew bool
}

// due returns how many entries of the source's history the request is for. Each request lists the
// later ones too, so a key with more than a page of them is copied at once.
func (q *Request) due(history []*entry) int {
	n := len(history)
	for ; q.BeforeSeq != 0 && n > 0; n-- {
		if id, err := metadata.ParseVersionID(history[n-1].ID); err != nil || id.Seq < q.BeforeSeq {
			break
		}
	}
	if len(history)-n > pageEntries {
		return len(history)
	}
	return n
}

// Locks is a set of the kinds of object lock.
type Locks uint8

// The kinds of object lock.
const (
	LegalHold Locks = 1 << iota
	Retention
)

// Result is what Sync did, also if it then failed.
type Result struct {
	Versions, Markers int // copied
	Updated           int // versions whose tags or locks were changed
	Removed           int // duplicates
	Bytes             int64
	Skipped           []Skip // complete only for a Full request

	// Owed, unless empty, narrows down the failure of a Full request: all versions but these and the
	// skipped ones are up to date. With OwesNewer, that holds only for those older than all of these.
	Owed      []string
	OwesNewer bool

	// Answered qualifies ErrUnavailable: the request was lost, although the destination had just
	// answered others. A proxy that drops large bodies has that effect on only some keys.
	Answered bool
}

// Skip is a version that cannot be copied, and does not hold back newer ones.
type Skip struct{ Version, Reason string }
