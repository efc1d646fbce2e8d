package admin

import "slices"

// driveSet selects the drives that a destructive step would give up.
type driveSet func(DriveInfo) bool

func drivesOfNode(id uint32) driveSet { return func(d DriveInfo) bool { return d.Node == id } }
func oneDrive(id uint32) driveSet     { return func(d DriveInfo) bool { return d.ID == id } }

// without returns the cluster as it would be if the lost drives, and all that are offline, were unreachable.
func (i *Info) without(lost driveSet) *Info {
	after := *i
	after.Drives, after.Redundancy = slices.Clone(i.Drives), nil
	for n, d := range after.Drives {
		if lost(d) || d.offline() {
			after.Drives[n].State = StateUnknown
		}
	}
	return &after
}

// canRebuild reports whether the other drives hold enough shards to rebuild the lost ones.
func (i *Info) canRebuild(lost driveSet) bool {
	p, ok := i.erasureProfile()
	impaired := i.countDomains(func(d DriveInfo) bool { return lost(d) || d.unwritable() || d.Refilling })
	if i.Redundancy != nil && i.Redundancy.UnreadablePGs > 0 { // an older profile may have less parity
		return false
	}
	// An object that awaits repair already lacks shards, so it may not survive a second impaired domain.
	return ok && i.Repair.Lost == 0 && impaired <= int(p.M) && (impaired <= 1 || i.Repair.Pending == 0)
}

// canReplace reports whether data and metadata survive the permanent loss of the drives.
func (i *Info) canReplace(lost driveSet) bool {
	return i.Repair.Known && i.canRebuild(lost) && i.without(lost).groupsWithoutQuorum() == 0
}

// canTakeOffline reports whether drives that still work can be stopped or fenced without failing any request.
func (i *Info) canTakeOffline(lost driveSet) bool {
	return i.canReplace(lost) && i.Repair.Pending == 0 && i.Moves.Rebuilding == 0 && i.without(lost).outage() == ""
}

// survivor returns the node on which --forsake can recover from the loss of the drives, or "" if there is none.
func (i *Info) survivor(lost driveSet) string {
	if !i.canRebuild(lost) || len(i.stoppedReplicas()) > 0 {
		return ""
	}
	name := ""
	for _, g := range i.Groups {
		voters := g.voters()
		if len(voters) != 2 {
			return ""
		}
		for n, m := range voters {
			if slices.ContainsFunc(i.Drives, func(d DriveInfo) bool { return d.ID == m.Drive && lost(d) }) {
				name = i.nodeName(voters[1-n].Node)
			}
		}
	}
	return name
}

// countDomains counts the failure domains in which a selected drive holds shards.
func (i *Info) countDomains(selected driveSet) int {
	domains := map[uint32]bool{}
	for _, d := range i.Drives {
		switch {
		case d.Unplaced || !selected(d):
		case i.Expect == 1:
			domains[d.ID] = true
		default:
			domains[d.Node] = true
		}
	}
	return len(domains)
}
