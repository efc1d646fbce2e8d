package admin

// Values of DriveInfo.State, besides StateMissing and StateUnknown.
const (
	StateActive  = "active"
	StateFailed  = "failed"
	StateRemoved = "removed"
)

// nearlyFullShare is the share of a drive's capacity below which its free space is reported. The alert rules use it too.
const nearlyFullShare = 0.15

// Redundancy describes the shards that the repair counts omit: those on drives that cannot be read, or whose inventory is
// unfinished. Every object in a placement group with such a drive may lack a shard.
type Redundancy struct {
	UnavailableDrives int `json:"unavailable_drives"`
	DegradedPGs       int `json:"degraded_pgs"`   // placement groups with at least one such drive, or an unfinished rebuild
	UnreadablePGs     int `json:"unreadable_pgs"` // of those, the ones with more such drives than parity shards
	UnwritablePGs     int `json:"unwritable_pgs"` // placement groups of the default profile without a write quorum
	// UnderprotectedBytes is the data, as last counted, whose profile survives fewer failures than the default.
	// From three nodes on, all data without parity counts.
	UnderprotectedBytes uint64 `json:"underprotected_bytes,omitempty"`
}

// LacksShards reports whether some of the drive's shards may be unavailable without being queued for repair.
func (d DriveInfo) LacksShards() bool { return !d.Unplaced && (d.Offline() || d.Refilling) }

// AcceptsShards reports whether new shards can be written to the drive.
func (d DriveInfo) AcceptsShards() bool { return !d.Offline() && d.State == StateActive }

// LowOnSpace reports whether the drive has less than 15 % of its capacity free.
func (d DriveInfo) LowOnSpace() bool {
	return !d.Offline() && d.CapacityBytes > 0 && float64(d.FreeBytes) < nearlyFullShare*float64(d.CapacityBytes)
}

// Offline reports whether the drive's shards cannot be read. A fenced drive still serves reads.
func (d DriveInfo) Offline() bool {
	return d.AwaitsRestart || d.Unreadable || d.State == StateMissing || d.State == StateUnknown || d.State == StateFailed || d.State == StateRemoved ||
		d.State == StateStalled
}

// SpaceWarnings returns those of i.Warnings that name drives that are nearly full, but still accept writes.
func (i *Info) SpaceWarnings() []string { return i.warningsOf(KindNearlyFull) }
