package condition

import (
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/ident"
)

// nextRemountStep returns what the operator must do for a failed drive to return, or nil. It gives one
// command at a time, because a file system that is mounted while its node holds it keeps its page cache.
func (a *advisor) nextRemountStep(id ident.Drive) []step {
	d := a.drives[id]
	node, point := a.v.NodeName(ident.Node(d.Node)), shellword.Quote(d.MountPoint)
	switch d.Remount {
	case admin.RemountUnmount:
		return offer(fmt.Sprintf("Drive %d can return after a remount. On node %s, fix the cause and unmount it, then ask again", id, node), "umount --lazy "+point)
	case admin.RemountMount:
		return offer(fmt.Sprintf("Drive %d needs fsck only with ext4. XFS replays its log when it is mounted, so do not run xfs_repair first. "+
			"On node %s, mount it", id, node), "mount "+point)
	case admin.RemountReboot:
		return []step{say("Drive %d can return after a remount. Fix the cause, and reboot the machine of node %s.", id, node)}
	}
	return nil
}

// reuseSteps says how to get back a drive whose data has been rebuilt.
func (a *advisor) reuseSteps(id ident.Drive) []step {
	if steps := a.nextRemountStep(id); steps != nil {
		return steps
	}
	return []step{say("Fix or replace drive %d to use it again.", id)}
}

// unknownSteps points to a drive's inventory if one is running, because after a remount it takes hours.
func (a *advisor) unknownSteps() []step {
	for _, d := range a.info.Drives {
		if d.Unverified && a.info.Repair.Known {
			return offer("Wait; the drive serves while it is checked. To see the progress", fmt.Sprint("objstore admin drive status ", d.ID))
		}
	}
	return []step{{Text: askAgain}}
}

// remountSteps is the advice for a failed drive that the cluster still needs.
func (a *advisor) remountSteps(id ident.Drive) []step {
	if keep := a.nextRemountStep(id); keep != nil {
		return a.orReplace(id, keep, "If the drive is faulty, replace it")
	}
	if a.quorumUntrusted() {
		return nil // the outage has the steps
	}
	return []step{say("Wait; the drive returns by itself while its metadata groups have a quorum.")}
}

// quorumUntrusted reports whether a group can never regain its quorum, because too many of its voters
// are in stores that failed a write.
func (a *advisor) quorumUntrusted() bool {
	return a.countGroups(func(g ident.Group, v Votes) bool {
		failed := countFunc(a.voters(g), func(m admin.MemberInfo) bool {
			d := a.drives[ident.Drive(m.Drive)]
			return d.PermanentFence && d.Remount != ""
		})
		return failed > 0 && v.Voters-failed <= v.Voters/2
	}) > 0
}

// recoverRemountedSteps restarts such groups. The remounts come first, because the failed drives may
// have the only copies of the newest writes.
func (a *advisor) recoverRemountedSteps() []step {
	if slices.ContainsFunc(sortedKeys(a.drives), func(id ident.Drive) bool {
		return a.drives[id].Remount != "" && a.drives[id].Remount != admin.RemountDone && !a.vacated(id)
	}) {
		return offer("Only if a failed drive cannot be remounted, restore the metadata without it", "objstore recover --help")
	}
	steps := []step{say("Too many metadata replicas failed a write, so their groups must restart from the newest copy. Stop objstore on every node.")}
	if len(a.v.Members()) > 1 {
		steps = append(steps, step{Text: "On every node but " + a.v.NodeName(a.in.Self) + ", leave this running", Command: "objstore recover --wait FOLDERS"})
	}
	command := "objstore recover"
	for _, id := range DrivesOf(a.v, a.in.Self) {
		if a.states[id].Readable {
			command += " " + shellword.Quote(a.drives[id].Path)
		}
	}
	return append(steps, step{Text: "On node " + a.v.NodeName(a.in.Self) + ", run this as the folders' owner, and then start every node", Command: command})
}
