package cluster

// WantedVoters returns how many voters the controller gives every group of a formed cluster, at
// least. Drives that have failed do not raise the number, because they can take no replica.
func (v *View) WantedVoters() int {
	l := newMetaLayout(v)
	return max(l.minVoters, l.votersFor((*Drive).TakesData))
}
