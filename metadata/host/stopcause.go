package host

// StopCause classifies why a replica stopped. Values pass between nodes: append, never reorder.
type StopCause uint8

// The causes of a stop.
const (
	StopNone         StopCause = iota // the replica runs, or an older node reported it
	StopRemoved                       // it left its group
	StopDamaged                       // its rows differ from the majority's, or its log or state is inconsistent
	StopRolledBack                    // its log lacks entries that it acknowledged
	StopUnknownEntry                  // it met an entry that needs a newer binary; its data is sound
	StopStoreFailed                   // the drive's log or state store failed
)
