package admin

import (
	"slices"
	"strings"
)

// Finding is one problem of a cluster, or one notice. No problem is in two findings.
// Programs should use Kind, Status and Command; the wording of the other fields may change.
type Finding struct {
	Kind FindingKind `json:"kind"`
	// Status is the best that the cluster can be with this finding. It is HealthHealthy for a notice.
	Status  HealthStatus `json:"status"`
	Subject string       `json:"subject"`           // such as "node n3", "drives 1 and 2" or "cluster"
	Text    string       `json:"text"`              // one clause, such as "node n3 is down"
	Causes  []string     `json:"causes,omitempty"`  // the errors behind it, each complete in itself
	Command string       `json:"command,omitempty"` // the first command in Steps
	Steps   []Step       `json:"steps,omitempty"`   // what to do; read the condition in each Text

	// BucketID is set if Causes can name objects of the bucket in Subject.
	BucketID string `json:"bucket_id,omitempty"`
}

// Step is one piece of advice. The node has checked that it would accept the command now.
type Step struct {
	Text    string `json:"text"`              // sentences; the last has no full stop if a command follows
	Command string `json:"command,omitempty"` // a word in capitals, such as NEW_FOLDER, is to be filled in
	Rebuild bool   `json:"rebuild,omitempty"` // it is about the automatic rebuild
}

// FindingKind says what a Finding is about. Later releases may add kinds.
type FindingKind string

// The kinds of fault.
const (
	KindForming        FindingKind = "forming"
	KindRecovery       FindingKind = "recovery_open"
	KindNodeDown       FindingKind = "node_down"
	KindLink           FindingKind = "link_broken"
	KindExhausted      FindingKind = "node_exhausted"
	KindSlow           FindingKind = "slow"
	KindLost           FindingKind = "data_lost"
	KindUnreadable     FindingKind = "objects_unreadable"
	KindReplicaStopped FindingKind = "replica_stopped"
	KindReplicasDiffer FindingKind = "replicas_differ"
	KindDrive          FindingKind = "drive_fault"
	KindDriveFull      FindingKind = "drive_full"
	KindVoters         FindingKind = "voters_missing"
	KindRebuild        FindingKind = "rebuild_unfinished"
	KindRepair         FindingKind = "repair_pending"
	KindRDMA           FindingKind = "rdma_fault"
	KindMasterKey      FindingKind = "master_key"
	KindRequests       FindingKind = "requests_failing"
	KindNoQuorum       FindingKind = "no_quorum"
	KindReads          FindingKind = "reads_fail"
	KindWrites         FindingKind = "writes_fail"
	KindUnknown        FindingKind = "state_unknown"

	KindClock FindingKind = "clock_wrong" // a notice, unless requests fail because of it
)

// The kinds of notice.
const (
	KindUnneeded   FindingKind = "unneeded"     // a node or drive is down, but holds nothing
	KindNearlyFull FindingKind = "nearly_full"  // see DriveInfo.LowOnSpace
	KindNearLimit  FindingKind = "near_limit"   // of all buckets, or of their policies
	KindLayout     FindingKind = "layout"       // standby, maintenance, a pause, or a drain that is held or finished
	KindTwin       FindingKind = "twin_refused" // a second process with a node's identity was refused
	KindFolder     FindingKind = "folder"       // a data folder holds no drive
	KindThrottled  FindingKind = "throttled"    // a node keeps answering 503 SlowDown
	KindScrub      FindingKind = "scrub_behind" // a pass takes longer than OBJ_VERIFY_INTERVAL
	KindVoidPolicy FindingKind = "void_policy"  // a stored policy has an entry that cannot match
	KindProxy      FindingKind = "proxy"        // a policy's address or TLS condition cannot see the clients of a proxy

	KindDNS FindingKind = "dns" // a node cannot resolve another node's host name

	KindClientFaults FindingKind = "client_faults" // requests keep failing for causes that point to their clients
	KindUnsealed     FindingKind = "unsealed"      // a node holds secrets in plaintext, although a node key is in use
	KindRevealedKeys FindingKind = "revealed_keys" // a drive from before the sealing or a rotation reveals keys that still work
	KindLostRight    FindingKind = "lost_right"    // a stored policy gives less than in an earlier release

	KindUnderprotected FindingKind = "underprotected"   // data is less protected than the default profile, or the nodes, allow
	KindRetiring       FindingKind = "profile_retiring" // a profile whose data is not underprotected is being retired
)

// Notice reports whether a healthy cluster can have the finding.
func (f Finding) Notice() bool { return f.Status == HealthHealthy }

// InHeadline reports whether the finding is a notice that the health line names.
func (f Finding) InHeadline() bool {
	return f.Kind == KindUnneeded || f.Kind == KindUnderprotected || f.Kind == KindRetiring || f.AboutBacklog()
}

// Advice returns the steps as text. A command ends its line, so that it can be copied.
func (f Finding) Advice() string {
	var text strings.Builder
	for _, s := range f.Steps {
		if s.Command == "" {
			text.WriteString(s.Text + " ")
		} else {
			text.WriteString(s.Text + ": " + s.Command + "\n")
		}
	}
	return strings.TrimSpace(text.String())
}

// Warnings returns the finding's lines in Info.Warnings: what the health line, the next action and
// the table of drives do not show.
func (f Finding) Warnings() []string {
	switch {
	case f.AboutBacklog():
		return f.Causes
	case f.InHeadline() || f.Kind == KindDrive || f.Kind == KindDriveFull:
		return nil
	case !f.Notice():
		return f.Causes
	case f.Kind == KindRevealedKeys:
		return append([]string{f.Text + ". " + f.Advice()}, f.Causes...)
	case len(f.Steps) == 0:
		return []string{f.Text}
	}
	return []string{f.Text + ". " + f.Advice()}
}

// warningsOf returns the warnings of one kind.
func (i *Info) warningsOf(kind FindingKind) (warnings []string) {
	for _, f := range i.Health.All() {
		if f.Kind == kind {
			warnings = append(warnings, f.Warnings()...)
		}
	}
	return warnings
}

// All returns a copy of the findings: first the faults, in the order in which to resolve them, and
// then the notices.
func (h Health) All() []Finding {
	if h.Findings == nil {
		return nil
	}
	return slices.Clone(*h.Findings)
}

// Protection says how well the stored objects are protected now.
type Protection struct {
	State ProtectionState `json:"state"`
	Text  string          `json:"text"` // one sentence
}

// ProtectionState summarises a Protection.
type ProtectionState string

// The values of ProtectionState.
const (
	ProtectionFull         ProtectionState = "full"         // every object has all its shards
	ProtectionNone         ProtectionState = "none"         // the profile has no parity
	ProtectionReduced      ProtectionState = "reduced"      // some objects lack shards or have a weaker profile, but can be read
	ProtectionInsufficient ProtectionState = "insufficient" // some objects cannot be read now
	ProtectionLost         ProtectionState = "lost"         // some shards cannot be rebuilt
	ProtectionUnknown      ProtectionState = "unknown"
)

// Stored is what all buckets hold together.
type Stored struct {
	Objects int64 `json:"objects"` // current ones, as in BucketStatus
	Bytes   int64 `json:"bytes"`   // of all versions, before erasure coding and without open uploads
	// Complete is false if a metadata group did not answer or is still counting. The numbers are then too low.
	Complete bool `json:"complete"`

	UploadBytes int64       `json:"upload_bytes,omitempty"` // Unfinished multipart uploads hold these bytes.
	Uploads     UploadCount `json:"uploads,omitzero"`       // It leaves out the buckets whose uploads hold nothing.
}
