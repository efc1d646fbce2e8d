package condition

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
)

// Conditions that take precedence over a drive's state.
const (
	driveReplaced  = "replaced but not in use yet"
	driveRefilling = "being rebuilt"
	driveRemounted = "remounted but not in use yet"
	driveNoMeta    = "without working metadata"
	driveNoInodes  = "out of inodes"
)

func driveCondition(d admin.DriveInfo) string {
	switch {
	case d.AwaitsRestart:
		return driveReplaced
	case d.Remount == admin.RemountDone:
		return driveRemounted
	case d.MetadataFault != "" && d.State == stateActive:
		return driveNoMeta
	case d.Refilling && d.State == stateActive:
		return driveRefilling
	case d.NoInodes && d.State == stateFull:
		return driveNoInodes
	}
	return d.State
}

// driveFaults has one finding for each condition, with the steps for its first drive.
func (a *advisor) driveFaults() (faults []finding) {
	for _, condition := range []string{driveReplaced, admin.StateMissing, stateFailed, stateFenced, driveRemounted, admin.StateStalled,
		stateFull, driveNoInodes, driveNoMeta, driveRefilling} {
		ids := slices.DeleteFunc(sortedKeys(a.drives), func(id ident.Drive) bool {
			return driveCondition(a.drives[id]) != condition || a.vacated(id)
		})
		if len(ids) == 0 {
			continue
		}
		kind, state := admin.KindDrive, condition
		switch condition {
		case stateFailed:
			state = "unusable"
		case stateFull, driveNoInodes:
			kind = admin.KindDriveFull
		}
		f := degraded(kind, enumerate("drive", numbers(ids)), describe("drive", numbers(ids), state), a.driveSteps(ids[0])...)
		for _, id := range ids {
			if cause := cmp.Or(a.drives[id].Cause, a.drives[id].MetadataFault); cause != "" {
				f.Causes = append(f.Causes, fmt.Sprintf("drive %d: %s", id, cause))
			}
		}
		faults = append(faults, f)
	}
	return faults
}

func (a *advisor) driveSteps(id ident.Drive) []step {
	d := a.drives[id]
	node := a.v.NodeName(ident.Node(d.Node))
	if d.Remount != "" && !d.AwaitsRestart {
		return a.remountSteps(id)
	}
	switch driveCondition(d) {
	case admin.StateStalled:
		return append([]step{say("Wait; the drive returns by itself when its writes complete. If this lasts, check the storage of %s on node %s.", d.Path, node)},
			a.rebuildSteps([]ident.Drive{id})...)
	case driveReplaced:
		return []step{say("Restart node %s with the new folder %s in place of the old one.", node, d.Path)}
	case admin.StateMissing:
		if a.v.GivenUp(a.v.Drives[id]) {
			return a.orReplace(id, nil, "The recovery gave the drive up, so replace it")
		}
		mount := []step{say("Mount %s, and make sure that the command line of node %s names it.", d.Path, node)}
		return a.orReplace(id, mount, "If the drive is permanently lost, replace it")
	case stateFailed:
		return a.orReplace(id, []step{say("Fix the cause in %s on node %s.", d.Path, node)}, "Or replace the drive")
	case stateFenced:
		return a.fencedSteps(id)
	case stateFull:
		return []step{say("Free space in the file system of %s on node %s, add a drive to that node, or delete objects. Their space is released within a minute, "+
			"or after OBJ_GARBAGE_GRACE if a running node cannot report its reads.", d.Path, node)}
	case driveNoInodes:
		return []step{say("Free inodes in the file system of %s on node %s: remove other programs' files, enlarge it, or delete large objects.", d.Path, node)}
	case driveNoMeta:
		return []step{say("Wait; corrupt metadata is recreated automatically if its groups have a quorum. Otherwise, fix the cause.")}
	}
	if !a.Quorum(0).Reads() {
		return nil
	}
	return offer("Wait for the rebuild. To see its progress", fmt.Sprint("objstore admin drive status ", d.ID))
}

func (a *advisor) fencedSteps(id ident.Drive) []step {
	d, lift := a.drives[id], fmt.Sprint("objstore admin drive lift ", uint32(id))
	switch {
	case a.v.Drives[id].State != cluster.DriveFenced || !a.Quorum(0).Reads():
		return append([]step{say("Keep the drive's contents. Its fence can be lifted, or the drive replaced, once group 0 has a quorum and records the fence.")},
			a.forsakeSteps(id)...)
	case d.PermanentFence:
		return a.orReplace(id, []step{say("A metadata write failed, so the fence cannot be lifted.")}, "Replace the drive")
	case d.Unreadable || d.MetadataFault != "":
		return a.orReplace(id, offer("If you can fix the cause, do so and run", lift), "Otherwise replace the drive")
	}
	return a.orReplace(id, offer("If the drive works, run", lift), "Otherwise replace it")
}

// orReplace adds to the steps that keep a drive those that give it up.
func (a *advisor) orReplace(id ident.Drive, keep []step, text string) []step {
	replace := []step{say("Keep the drive's contents: the cluster may still need them.")}
	if a.advisable(a.ReplaceDrive(id)) {
		replace = offer(text, fmt.Sprintf("objstore admin drive replace %d --path NEW_FOLDER", id))
	} else if forsake := a.forsakeSteps(id); forsake != nil {
		replace = forsake
	}
	return slices.Concat(keep, replace, a.rebuildSteps([]ident.Drive{id}))
}

// forsakeSteps says how to give up a broken drive that has one of only two voters, or returns nil.
// A node accepts --forsake for another node's drive only if that node is stopped, and given up whole.
func (a *advisor) forsakeSteps(id ident.Drive) []step {
	if s := a.states[id]; s.Readable && s.Metadata {
		return nil
	}
	d := a.v.Drives[id]
	node, all := a.v.NodeName(d.Node), DrivesOf(a.v, d.Node)
	if a.survivor([]ident.Drive{id}) == d.Node {
		return []step{say("If the drive is permanently lost, restart node %s with --forsake %d and without %s, and then replace the drive.", node, id, a.Path(id))}
	}
	if survivor := a.survivor(all); survivor != 0 && a.survivor([]ident.Drive{id}) == survivor {
		return []step{say("If the drive is permanently lost, power off node %s first, then restart only node %s with --forsake %s, and replace node %s.",
			node, a.v.NodeName(survivor), strings.Join(numbers(all), ","), node)}
	}
	return nil
}
