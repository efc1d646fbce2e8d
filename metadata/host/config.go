package host

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/base/medianclock"
	"objstore/internal/ident"
)

// Limits that are not settings. Bytes unless said otherwise.
const (
	maxBatchBytes      = 1 << 20  // one batch of messages to a node; a single larger message travels alone
	maxWireBatchBytes  = 16 << 20 // what a received batch may have: entries larger than maxBatchBytes travel alone
	maxContextBytes    = 256      // context of a message or a configuration change
	maxMsgEntries      = 1 << 17  // entries in one message
	maxReplicas        = 255      // members of one group, learners included; the applied row counts them in one byte
	maxGroupsPerHost   = 4096     // replicas on one drive
	maxProposalBatch   = 256 << 10
	maxWaiters         = 16384 // proposals of one group without an outcome
	maxReadWaiters     = 16384 // reads of one group without an outcome
	maxControlQueue    = 1024  // membership and control calls waiting for the loop
	maxApplyBatchBytes = 4 << 20
	maxHashesKept      = 4       // own hashes and open comparisons remembered for each group
	entryOverhead      = 64      // what an entry costs beside its data, for accounting
	scanPageBytes      = 1 << 20 // of log entries read from the store at a time
	stateTableBytes    = 8 << 20 // one table of the state store; a lookup may read its whole filter, about 1 % of it
	maintainTicks      = 100     // between two looks at the drive's free space
)

// MaxMembers is the largest number of replicas in one group, learners included.
const MaxMembers = maxReplicas

// Limits are the settings that bound a host; zero fields get the defaults.
type Limits struct {
	MaxEntry          int    // largest proposal (1 MiB + 4 KiB)
	MaxSizePerMsg     uint64 // entries in one append message (512 KiB)
	MaxInflightMsgs   int    // append messages to one follower without an answer (256)
	MaxInflightBytes  uint64 // (8 MiB)
	MaxUncommitted    uint64 // leader's uncommitted tail of one group (8 MiB)
	MaxCommittedBatch uint64 // entries of one group being applied (4 MiB)
	QueueBytes        int    // messages waiting for the loop, and proposals waiting for the loop, each (16 MiB)
	QueueProposals    int    // proposals waiting for the loop (8192)
	EntryCache        int64  // recent log entries kept in memory, all groups (8 MiB)
	BlockCache        int64  // Pebble's block cache beside its memtables, shared by both stores (8 MiB)
	OpenTables        int    // table files that the state store keeps open (512)
	LogMemTable       uint64 // (16 MiB; see NewCache for how many there are)
	StateMemTable     uint64 // (8 MiB)
	Compactions       int    // most that run at a time in each store (2)
	LogKeepEntries    uint64 // entries of one group kept for followers that lag, below the flushed state (1,000,000)
	LogKeepBytes      uint64 // the same in bytes (1 GiB); less on a drive with little free space
	SnapshotChunk     int    // (512 KiB, at most 1 MiB)
	SnapshotsOut      int    // sent at a time (1)
	PromoteLag        uint64 // entries a learner may lag behind the commit index when it is promoted (128)

	HashRangeBytes     uint64 // rows that one range check covers (512 MiB)
	HashBytesPerSecond uint64 // rows read for hash checks, all groups (32 MiB)
}

// Config makes a host. Dir, Node, StateMachines and Sender are required.
type Config struct {
	Dir  string
	FS   vfs.FS // nil: the operating system's
	Node ident.Node

	TickInterval  time.Duration // 100 ms
	ElectionTicks int           // a follower campaigns after ElectionTicks+1 … ElectionTicks+5 ticks without a leader (15)
	HeartbeatTick int           // 2

	// AlignTicks lets the ticks share their wake-ups with the other periodic tasks of the process. Set it for only one
	// host in a process: two replicas of a group that tick at the same moment would often split the vote.
	AlignTicks bool

	// LeaderLease lets this host's leaders answer LeasedIndex, and the leaders of its voters too. Leave it
	// off on a machine whose CLOCK_BOOTTIME may stop while it is paused. Promises are kept either way.
	LeaderLease bool

	// HashTicks is how many ticks a leader lets pass between two comparisons of its replicas' hashes (6000 = 10 min);
	// negative: none. Nothing is compared once all rows were compared and nothing was written since.
	HashTicks int
	// HashChecks reports whether a leader may propose comparisons. It must be false while the log may still be read by
	// a binary that does not know their entry. It must not block; nil: always.
	HashChecks func() bool
	// CodeChecks reports whether the cluster has reached format.ErrorCodes. Leaders then propose comparisons that leave
	// error texts out, and replicas ignore the others. It must not block; nil: never.
	CodeChecks func() bool
	// IgnoreTextChecks ignores those others from the start. Set it if the data folder has that level, because the logs
	// are replayed before CodeChecks can know it.
	IgnoreTextChecks bool
	// CopyMarks reports whether the state store may record that its rows are an unverified copy (format.CopyMarks).
	// Otherwise a restart forgets that. It must not block; nil: never.
	CopyMarks func() bool

	StateMachines func(ident.Group) StateMachine
	Sender        Sender

	// Rehearse lets the host read ahead for a committed entry (prefetch.go). It returns functions that read the rows
	// which Apply is likely to read. They run concurrently or not at all, may see older rows, and have their writes
	// discarded. They must have no other effect, and must not change data. Apply must then not write while it has an
	// iterator open. nil: Apply makes all reads itself.
	Rehearse func(g ident.Group, index uint64, data []byte) []func(ReadWriter)

	Now     func() int64 // Unix milliseconds
	Seed    uint64       // of the election jitter and the proposal nonces; 0: random
	OnEvent func(Event)  // must not block; nil: none
	// Full says how full this drive is, from 0, which has room, to NoRoom (room.go). It must not block; nil: 0.
	Full func() uint8
	// LowSpace reports whether the drive is full or nearly so. The host then frees deleted rows without waiting for further
	// writes (reclaim.go). It must not block; nil: never.
	LowSpace func() bool
	// Admit is asked for each proposal that this replica leads; its error refuses it, and nothing was proposed then. full is the
	// lowest level that a majority of the voters does not exceed. It must not block; nil: all are admitted.
	Admit func(g ident.Group, data []byte, full uint8) error
	// Fatal is called once, in a goroutine of its own, when the host fails: a write, sync or read fails, a store is
	// corrupt (oerr.Corrupt), or flushes fail repeatedly. errors.Is finds the errno. nil: nobody is told.
	//
	// A failed host no longer uses its drive. All calls return at once, with errors on which the router tries other
	// replicas, and Status shows every replica stopped with StopStoreFailed. The caller still has to call Close, and may
	// do so in Fatal.
	Fatal func(error)

	// Clock lets the hosts of a node share the cluster's time; nil: the host derives it from Now and its own peers.
	Clock *medianclock.Clock
	// Cache, from NewCache, lets the hosts of a node share one block cache; nil: the host makes its own.
	Cache *pebble.Cache
	// FileCache, from NewFileCache, lets the hosts that share Cache share their open tables too; nil: the host has its own.
	FileCache *pebble.FileCache

	Limits Limits

	readOnly bool // set by OpenOffline

	leaseClock func() time.Duration // bootClock, except in tests
}

// loneElections is the number of election timeouts for which a leader waits to hear another node's clock.
const loneElections = 3

// A leader whose drive hangs hands over, too: after hungElections election timeouts in which one write or apply has not ended.
const (
	hungElections = 3
	handOverTicks = 10 // ticks between two attempts to hand over leadership
)

func (c *Config) setDefaults() {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	c.TickInterval = cmp.Or(c.TickInterval, 100*time.Millisecond)
	c.ElectionTicks = cmp.Or(c.ElectionTicks, 15)
	c.HeartbeatTick = cmp.Or(c.HeartbeatTick, 2)
	c.HashTicks = cmp.Or(c.HashTicks, 6000)
	if c.Now == nil {
		c.Now = func() int64 { return time.Now().UnixMilli() }
	}
	if c.leaseClock == nil {
		c.leaseClock = bootClock
	}
	if c.Full == nil {
		c.Full = func() uint8 { return 0 }
	}
	if c.CopyMarks == nil {
		c.CopyMarks = func() bool { return false }
	}
	if c.CodeChecks == nil {
		c.CodeChecks = func() bool { return false }
	}
	if c.HashChecks == nil {
		c.HashChecks = func() bool { return true }
	}
	if c.OnEvent == nil {
		c.OnEvent = func(Event) {}
	}
	if c.Fatal == nil {
		c.Fatal = func(error) {}
	}
	c.Limits.setDefaults()
}

func (l *Limits) setDefaults() {
	l.MaxEntry = cmp.Or(l.MaxEntry, 1<<20+4<<10)
	l.MaxSizePerMsg = cmp.Or(l.MaxSizePerMsg, 512<<10)
	l.MaxInflightMsgs = cmp.Or(l.MaxInflightMsgs, 256)
	l.MaxInflightBytes = cmp.Or(l.MaxInflightBytes, 8<<20)
	l.MaxUncommitted = cmp.Or(l.MaxUncommitted, 8<<20)
	l.MaxCommittedBatch = cmp.Or(l.MaxCommittedBatch, 4<<20)
	l.QueueBytes = cmp.Or(l.QueueBytes, 16<<20)
	l.QueueProposals = cmp.Or(l.QueueProposals, 8192)
	l.EntryCache = cmp.Or(l.EntryCache, 8<<20)
	l.BlockCache = cmp.Or(l.BlockCache, 8<<20)
	l.OpenTables = cmp.Or(l.OpenTables, 512)
	l.LogMemTable = cmp.Or(l.LogMemTable, 16<<20)
	l.StateMemTable = cmp.Or(l.StateMemTable, 8<<20)
	l.Compactions = cmp.Or(l.Compactions, 2)
	l.LogKeepEntries = cmp.Or(l.LogKeepEntries, 1_000_000)
	l.LogKeepBytes = cmp.Or(l.LogKeepBytes, 1<<30)
	l.SnapshotChunk = cmp.Or(l.SnapshotChunk, 512<<10)
	l.SnapshotsOut = cmp.Or(l.SnapshotsOut, 1)
	l.PromoteLag = cmp.Or(l.PromoteLag, 128)
	l.HashRangeBytes = cmp.Or(l.HashRangeBytes, 512<<20)
	l.HashBytesPerSecond = cmp.Or(l.HashBytesPerSecond, 32<<20)
}

// Validate returns every problem at once. Zero fields with a default are no problem.
func (c Config) Validate() error {
	c.setDefaults()
	var errs []error
	bad := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	bad(c.Dir == "", "host: Dir is empty")
	bad(c.Node == 0, "host: Node is 0")
	bad(c.StateMachines == nil, "host: StateMachines is nil")
	bad(c.Sender == nil, "host: Sender is nil")
	bad(c.TickInterval < time.Millisecond, "host: TickInterval %s, expected at least 1ms", c.TickInterval)
	bad(c.HeartbeatTick < 1 || c.ElectionTicks < 3*c.HeartbeatTick,
		"host: ElectionTicks %d, HeartbeatTick %d, expected at least 3 heartbeats in an election timeout", c.ElectionTicks, c.HeartbeatTick)
	l := c.Limits
	bad(l.MaxEntry < 0 || l.MaxEntry > maxWireBatchBytes/2, "host: MaxEntry %d, expected at most %d", l.MaxEntry, maxWireBatchBytes/2)
	bad(l.MaxSizePerMsg > maxWireBatchBytes/2, "host: MaxSizePerMsg %d, expected at most %d", l.MaxSizePerMsg, maxWireBatchBytes/2)
	bad(l.MaxInflightBytes < l.MaxSizePerMsg, "host: MaxInflightBytes %d is below MaxSizePerMsg %d", l.MaxInflightBytes, l.MaxSizePerMsg)
	bad(l.MaxInflightMsgs < 1, "host: MaxInflightMsgs %d, expected at least 1", l.MaxInflightMsgs)
	bad(l.SnapshotChunk < 1<<10 || l.SnapshotChunk > 1<<20, "host: SnapshotChunk %d, expected 1 KiB to 1 MiB", l.SnapshotChunk)
	bad(l.SnapshotsOut < 1, "host: SnapshotsOut %d, expected at least 1", l.SnapshotsOut)
	return errors.Join(errs...)
}

// EventKind says what happened.
type EventKind uint8

const (
	EventLeader           EventKind = iota + 1 // this replica became leader
	EventLeaderLost                            // this replica is no longer leader
	EventStopped                               // a replica was stopped; Text says why
	EventConfChange                            // a membership change was applied
	EventSnapshotSent                          //
	EventSnapshotFailed                        // Text says why; it is tried again
	EventSnapshotReceived                      // installed
	EventClock                                 // the nodes' clocks agree on no time; leadership is handed over
	EventTruncated                             // the log was cut
	EventStore                                 // a store failed in the background and tries again; Text says how
	EventHung                                  // a write or apply does not end; leadership is handed over
	EventHashDisagreement                      // voters' rows differ, and no hash has a majority so far
)

var eventNames = [...]string{"", "leader", "leader_lost", "stopped", "conf_change", "snapshot_sent", "snapshot_failed",
	"snapshot_received", "clock", "truncated", "store", "hung", "hash_disagreement"}

func (k EventKind) String() string {
	if int(k) < len(eventNames) {
		return eventNames[k]
	}
	return fmt.Sprintf("event_%d", uint8(k))
}

// Event is told to Config.OnEvent.
type Event struct {
	Kind    EventKind
	Group   ident.Group
	Replica uint64
	Term    uint64
	Index   uint64
	Text    string
}
