package admin

import (
	"fmt"
	"slices"
	"strings"

	"objstore/internal/shellword"
)

// Values of DriveInfo.State, besides StateMissing and StateUnknown.
const (
	driveActive  = "active"
	driveFenced  = "fenced"
	driveFailed  = "failed"
	driveFull    = "full"
	driveRemoved = "removed"
)

// Conditions that take precedence over a drive's state when choosing an action.
const (
	driveReplaced  = "replaced but not in use yet"
	driveRefilling = "being rebuilt"
	driveNoMeta    = "without working metadata"
)

// fault is one clause of the health line and the action that resolves it.
type fault struct{ summary, action string }

func (i *Info) nodeFaults() []fault {
	var names, drives []string
	var lost driveSet
	state := "down"
	for _, n := range i.Nodes {
		if n.State == StateAlive {
			continue
		}
		names, lost = append(names, n.Name), drivesOfNode(n.ID)
		if n.State != StateDead {
			state = "not responding"
		}
		for _, d := range i.Drives {
			if d.Node == n.ID && d.State != driveRemoved {
				drives = append(drives, fmt.Sprint(d.ID))
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	action := strings.TrimSpace("Start " + enumerate("node", names) + ", or check the network. " + i.RebuildAdvice())
	switch {
	case i.Repair.Lost > 0:
		action += " " + lostShardAction
	case len(names) > 1: // replacement is likely to be refused until some are back
	case i.canReplace(lost):
		action += " If the node is permanently lost, replace it: objstore cluster token --replace " + shellword.Quote(names[0])
	case i.survivor(lost) != "":
		action += fmt.Sprintf(" If node %s is permanently lost, power it off first, then restart node %s with --forsake %s. Never use --forsake on both nodes.",
			names[0], i.survivor(lost), strings.Join(drives, ","))
	}
	return []fault{{describe("node", names, state), action}}
}

const lostShardAction = "Do not replace or wipe any drive yet. List the objects with objstore admin lost, then inspect each: objstore admin object BUCKET/KEY"

func (i *Info) lostShardFaults() []fault {
	if i.Repair.Lost == 0 {
		return nil
	}
	return []fault{{plural(int(i.Repair.Lost), "shard") + " cannot be rebuilt, so some objects are unreadable", lostShardAction}}
}

func (i *Info) driveFaults() []fault {
	var faults []fault
	for _, condition := range []string{driveReplaced, StateMissing, driveFailed, driveFenced, driveFull, driveNoMeta, driveRefilling} {
		drives := i.drivesIn(condition)
		if len(drives) == 0 {
			continue
		}
		var ids []string
		for _, d := range drives {
			ids = append(ids, fmt.Sprint(d.ID))
		}
		state := condition
		if condition == driveFailed {
			state = "unusable"
		}
		faults = append(faults, fault{describe("drive", ids, state), i.driveAction(drives[0])})
	}
	return faults
}

func (i *Info) driveAction(d DriveInfo) string {
	node := i.nodeName(d.Node)
	replace := fmt.Sprintf("objstore admin drive replace %d --path NEW_FOLDER", d.ID)
	lost := oneDrive(d.ID)
	orReplace := func(intro string) string {
		if !i.canReplace(lost) {
			return " Keep the drive's contents: the cluster may still need them." + i.thenRebuild(lost)
		}
		if rebuild := i.rebuildAdvice(lost); rebuild != "" {
			return intro + replace + "\n" + rebuild
		}
		return intro + replace
	}
	switch d.condition() {
	case driveReplaced:
		return fmt.Sprintf("Restart node %s with the new folder %s in place of the old one.", node, d.Path)
	case StateMissing:
		restart := fmt.Sprintf("Mount %s, and make sure that the command line of node %s names it.", d.Path, node)
		if survivor := i.survivor(lost); survivor != "" {
			return fmt.Sprintf("%s If the drive is permanently lost, restart only node %s with --forsake %d, then run: %s", restart, survivor, d.ID, replace)
		}
		return restart + orReplace(" If the drive is permanently lost, replace it: ")
	case driveFailed:
		return fmt.Sprintf("Fix %s on node %s; the table below gives the cause.", d.Path, node) + orReplace(" Or replace the drive: ")
	case driveNoMeta:
		return "Wait; corrupt metadata is recreated automatically if its groups have a quorum. Otherwise, fix the cause in the table below."
	case driveFenced:
		if d.Unreadable {
			return fmt.Sprintf("If you can fix the cause in the table below, do so and run objstore admin drive lift %d.", d.ID) + orReplace(" Otherwise replace the drive: ")
		}
		return fmt.Sprintf("If the drive works, run objstore admin drive lift %d.", d.ID) + orReplace(" Otherwise replace it: ")
	case driveFull:
		return fmt.Sprintf("Free space in the file system of %s on node %s, or delete objects. Their space is released within a minute, or after OBJ_GARBAGE_GRACE if a running node cannot report its reads.", d.Path, node)
	default:
		return fmt.Sprintf("Wait for the rebuild. To see its progress: objstore admin drive status %d", d.ID)
	}
}

func (i *Info) repairFaults() []fault {
	if i.Repair.Pending == 0 {
		return nil
	}
	return []fault{{"repair is pending for " + plural(int(i.Repair.Pending), "shard"),
		"Wait; repair runs automatically. If the count does not fall, check the node logs."}}
}

// rdmaFaults names the first fault and counts the rest, because the RDMA tables list them all.
func (i *Info) rdmaFaults() []fault {
	var faults []fault
	add := func(id uint32, what string) {
		node := i.nodeName(id)
		faults = append(faults, fault{what + " on node " + node, "See the RDMA tables below, then run on node " + node + ": objstore pfc-check host"})
	}
	for _, n := range i.RDMA {
		for _, r := range n.Rails {
			if !r.Up {
				add(n.Node, "RDMA rail "+r.Rail+" is down")
			}
		}
		for _, p := range n.Peers {
			peerUp := slices.ContainsFunc(i.Nodes, func(o NodeInfo) bool { return o.ID == p.Node && o.State == StateAlive })
			if p.State == "circuit_open" && peerUp {
				add(n.Node, "RDMA to node "+i.nodeName(p.Node)+" is failing")
			}
		}
		if n.Check != nil && n.Check.Verdict == "FAIL" {
			add(n.Node, "the last pfc-check failed")
		}
	}
	for _, n := range i.S3RDMA {
		for _, p := range n.Ports {
			if p.FailedSelfTest() {
				add(n.Node, "RDMA port "+p.Name+" failed its self-test")
			}
		}
	}
	if len(faults) <= 1 {
		return faults
	}
	faults[0].summary += ", and " + plural(len(faults)-1, "more RDMA fault")
	return faults[:1]
}

// offline reports whether the drive's shards cannot be read. A fenced drive still serves reads.
func (d DriveInfo) offline() bool {
	return d.AwaitsRestart || d.Unreadable || d.State == StateMissing || d.State == StateUnknown || d.State == driveFailed || d.State == driveRemoved
}

func (d DriveInfo) unwritable() bool {
	return !d.AcceptsShards()
}

func (d DriveInfo) condition() string {
	switch {
	case d.AwaitsRestart:
		return driveReplaced
	case d.MetadataFault != "" && d.State == driveActive:
		return driveNoMeta
	case d.Refilling && d.State == driveActive:
		return driveRefilling
	}
	return d.State
}

func (i *Info) drivesIn(condition string) []DriveInfo {
	return slices.DeleteFunc(slices.Clone(i.Drives), func(d DriveInfo) bool { return d.condition() != condition })
}

func (i *Info) nodeName(id uint32) string {
	for _, n := range i.Nodes {
		if n.ID == id {
			return n.Name
		}
	}
	return fmt.Sprint(id)
}

// enumerate returns, for example, "node a", "nodes a and b" or "nodes a, b, c and 5 more". names must not be empty.
func enumerate(noun string, names []string) string {
	const shown = 3
	switch last := len(names) - 1; {
	case last == 0:
		return noun + " " + names[0]
	case last <= shown:
		return noun + "s " + strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return fmt.Sprintf("%ss %s and %d more", noun, strings.Join(names[:shown], ", "), len(names)-shown)
}

func describe(noun string, names []string, state string) string {
	if len(names) == 1 {
		return enumerate(noun, names) + " is " + state
	}
	return enumerate(noun, names) + " are " + state
}
