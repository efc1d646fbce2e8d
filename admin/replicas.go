package admin

// StoppedReplica is a metadata replica that its node has stopped.
type StoppedReplica struct {
	Node   uint32 `json:"node"`
	Drive  uint32 `json:"drive"`
	Group  uint32 `json:"group"`
	Reason string `json:"reason"` // as the Raft host reported it

	NeedsUpgrade bool `json:"needs_upgrade,omitempty"` // it is sound, but met an entry that its node's binary does not know
}

// ReplicaWarnings returns those of i.Warnings that are about stopped replicas.
func (i *Info) ReplicaWarnings() []string {
	return i.warningsOf(KindReplicaStopped)
}
