package condition

import (
	"fmt"
	"slices"

	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func refusef(format string, args ...any) error {
	return oerr.Errorf("admin.scaling", oerr.PreconditionFailed, format, args...)
}

// CheckMoves refuses every change of the layout in a cluster that has not formed.
func CheckMoves(v *cluster.View) error {
	if !v.Formed {
		return oerr.Errorf("admin.scaling", oerr.Unavailable, "the cluster has not formed yet: %d of %d nodes have joined", len(v.Nodes), v.Expect)
	}
	return nil
}

// movable reports whether the commands that change the layout can run now.
func (c *Cluster) movable() bool { return CheckMoves(c.v) == nil && c.Quorum(0).Reads() }

// CheckDrain reports why the drives cannot be drained safely. crowded means that the drain puts more
// shards of an object into one rack than the cluster can lose.
func (c *Cluster) CheckDrain(drives []ident.Drive) (crowded bool, err error) {
	if err := c.checkReadable(drives); err != nil {
		return false, err
	}
	return c.CheckRoom(drives)
}

// CheckRoom is CheckDrain, but accepts unreadable data. The caller must retire what InTheWay returns.
func (c *Cluster) CheckRoom(drives []ident.Drive) (crowded bool, err error) {
	return c.checkRoom(AfterRetiring(c.v, c.InTheWay(drives)...), drives)
}

// InTheWay returns the empty profiles that must be retired before the drives can be drained.
func (c *Cluster) InTheWay(drives []ident.Drive) []erasure.Profile {
	if empty := Dispensable(c.v, c.in.Empty); len(empty) > 0 {
		if _, err := c.checkRoom(c.v, drives); err != nil {
			return empty
		}
	}
	return nil
}

func (c *Cluster) checkRoom(v *cluster.View, drives []ident.Drive) (crowded bool, err error) {
	plan := placement.CheckDrain(placement.Input{View: v, Working: c.Survey(), Drain: true, Balance: true}, drives)
	if len(plan.Blocked) > 0 {
		err = c.explainBlocked(widestProfile(v), drives, plan.Blocked)
	} else {
		err = v.CheckMetadataDrain(drives)
	}
	if note := UnlabelledNote(v); err != nil && note != "" {
		err = refusef("%w\n%s", err, sentence(note))
	}
	return err == nil && plan.Crowded > 0, err
}

// checkReadable refuses if a placement group on the drives has too few slots to rebuild the others.
func (c *Cluster) checkReadable(drives []ident.Drive) error {
	groups, down := 0, map[ident.Drive]bool{}
	for p := range c.usedPGs() {
		if c.Lacking(p) <= int(p.Profile.M) || !concerns(p, drives) {
			continue
		}
		groups++
		for slot := range p.Drives {
			for _, id := range p.Holders(uint8(slot)) {
				if !c.states[id].Complete {
					down[id] = true
				}
			}
		}
	}
	if groups == 0 {
		return nil
	}
	return refusef("the data of %s cannot be read without %s. Bring back what is down, then try again. "+
		"objstore admin lost lists the objects. To move the other data, drain with --allow-unreadable --wait=false%s",
		count(groups, "placement group"), NameDrives(c.v, sortedKeys(down)), c.replaceAdvice(sortedKeys(down)))
}

// explainBlocked names the cause and the fix for slots that could never leave their drives.
func (c *Cluster) explainBlocked(widest erasure.Profile, drives []ident.Drive, blocked []placement.Blocked) error {
	if !slices.ContainsFunc(blocked, func(b placement.Blocked) bool { return b.Cause != placement.NoSpace }) {
		return refusef("the other drives lack space for the data. Add a drive or a node, or delete objects")
	}
	survey := c.Survey()
	nodes := map[ident.Node]bool{}
	usable := 0
	var unused []ident.Drive
	for _, id := range DrivesOf(c.v, c.v.Members()...) {
		switch _, works := survey[id]; {
		case slices.Contains(drives, id):
		case works && c.v.Drives[id].TakesData():
			nodes[c.v.Drives[id].Node], usable = true, usable+1
		default:
			unused = append(unused, id)
		}
	}
	cause, fix := "the other nodes cannot take the shards without putting too many of one object on a node or in a rack", "Add a node first"
	if len(c.v.Members()) == 1 {
		cause, fix = fmt.Sprintf("profile %s needs %s, but %d would remain", widest, count(widest.N(), "drive"), usable), "Add a drive first"
	} else if len(nodes) < widest.N() {
		cause = fmt.Sprintf("profile %s needs %s, but %d would remain", widest, count(widest.N(), "node"), len(nodes))
	}
	if len(unused) > 0 {
		fix += fmt.Sprintf(", or start or activate what takes no data now: %s", NameDrives(c.v, unused))
	}
	switch {
	case c.v.Retirement(widest) != nil:
		fix += "\nOr wait until that profile is retired: " + RetireCommand(widest)
	case widest != c.v.Profile:
		fix += fmt.Sprintf("\nOr re-encode the data of profile %s to %s: %s", widest, c.v.Profile, RetireCommand(widest))
	case usable > 1: // a profile with parity needs two drives
		fix += fmt.Sprintf("\nOr choose fewer shards with objstore admin profile set, and then retire profile %s", widest)
	}
	return refusef("%s. %s%s", cause, fix, c.replaceAdvice(drives))
}

// CheckRemoveNode refuses to remove a node that the cluster still needs. The notes say what abandon gives up.
func (c *Cluster) CheckRemoveNode(id ident.Node, abandon bool) (notes []string, err error) {
	return c.checkRemove(DrivesOf(c.v, id), "node "+c.v.NodeName(id), "objstore admin node drain "+c.word(id), abandon)
}

// CheckRemoveDrive is CheckRemoveNode for a drive.
func (c *Cluster) CheckRemoveDrive(id ident.Drive, abandon bool) (notes []string, err error) {
	drives, node := []ident.Drive{id}, c.v.Drives[id].Node
	if len(DrivesOf(c.v, node)) == 1 {
		return nil, refusef("cannot remove %s: it is the last drive of its node. Add another drive first, or run: objstore admin node remove %s",
			NameDrives(c.v, drives), c.word(node))
	}
	return c.checkRemove(drives, NameDrives(c.v, drives), fmt.Sprintf("objstore admin drive drain %d", id), abandon)
}

// NeedsDrain reports whether the drives have voters that may leave only if they are drained. Without
// a replacement, a group keeps the voter of a drive that is merely out.
func NeedsDrain(v *cluster.View, drives []ident.Drive) bool {
	return v.VotersOn(drives) > 0 && !draining(v, drives)
}

func draining(v *cluster.View, drives []ident.Drive) bool {
	return !slices.ContainsFunc(drives, func(id ident.Drive) bool { return v.Drives[id].Mode != cluster.ModeDrain })
}

// WaitForMoves is the advice in the refusal of a removal that only needs the moves to end.
const WaitForMoves = "Wait for the moves to finish: objstore admin rebalance status --wait"

func (c *Cluster) checkRemove(drives []ident.Drive, name, drainCommand string, abandon bool) (notes []string, err error) {
	loads, survey := c.v.Loads(), c.Survey()
	slots := 0
	outgoing := 0
	replicas := c.v.VotersOn(drives)
	alive := false
	fix := WaitForMoves
	for _, id := range drives {
		d, load := c.v.Drives[id], loads[id]
		_, works := survey[id]
		slots, outgoing = slots+load.Slots, outgoing+load.Outgoing
		alive = alive || (load.Outgoing > 0 && (works || !d.Failed()))
		if d.Mode != cluster.ModeDrain && !d.Out && (load != cluster.DriveLoad{} || c.v.VotersOn([]ident.Drive{id}) > 0) {
			fix = "First run: " + drainCommand
		}
	}
	switch {
	case slots > 0:
		if _, err := c.CheckRoom(drives); err != nil { // neither a drain nor waiting would help
			fix = "They cannot move: " + oerr.Message(err)
		}
		return nil, refusef("cannot remove %s: it holds %s. %s", name, count(slots, "placement group slot"), fix)
	case alive:
		if at := slices.IndexFunc(drives, func(id ident.Drive) bool { return !c.states[id].Readable && !c.v.Drives[id].Failed() }); at >= 0 && abandon {
			fix = fmt.Sprint("Only the shards of a failed drive can be abandoned. If it will never return, first run: objstore admin drive fence ", uint32(drives[at]))
		}
		return nil, refusef("cannot remove %s: it still has the shards of %s. %s", name, count(outgoing, "unfinished move"), fix)
	case replicas > 0:
		if NeedsDrain(c.v, drives) {
			fix = "First run: " + drainCommand
		}
		return nil, refusef("cannot remove %s: it holds %s. %s", name, count(replicas, "metadata replica"), fix)
	case outgoing > 0 && !abandon:
		return nil, refusef("cannot remove %s: the rebuild of %s is unfinished and may need its shards. %s\n"+
			"If the rebuild cannot finish and the shards will never return, add --abandon-shards. Objects that have too few other shards are then lost permanently; objstore admin lost lists them.",
			name, count(outgoing, "slot"), WaitForMoves)
	case outgoing > 0:
		notes = []string{fmt.Sprintf("Gave up its shards of %s. Objects that have too few other shards are lost; objstore admin lost lists them once repair has found them.",
			count(outgoing, "slot"))}
	}
	return notes, nil
}

// DrainCommand returns the command that drains the drives, by node if they are all that their nodes
// have. It returns "" if the command would be refused or would change nothing.
func (c *Cluster) DrainCommand(drives []ident.Drive) string {
	if draining(c.v, drives) || !c.movable() {
		return ""
	}
	if _, err := c.CheckDrain(drives); err != nil {
		return ""
	}
	nodes := map[ident.Node]bool{}
	for _, id := range drives {
		nodes[c.v.Drives[id].Node] = true
	}
	command, words := "objstore admin drive drain", numbers(drives)
	if len(DrivesOf(c.v, sortedKeys(nodes)...)) == len(drives) {
		command, words = "objstore admin node drain", nil
		for _, id := range sortedKeys(nodes) {
			words = append(words, c.word(id))
		}
	}
	for _, word := range words {
		command += " " + word
	}
	return command
}

// RemoveCommand returns the command that removes a drive's node if that holds nothing and none of
// its drives is in use, or else the drive. It returns "" if both would be refused.
func (c *Cluster) RemoveCommand(id ident.Drive) string {
	node := c.v.Drives[id].Node
	if !c.movable() {
		return ""
	}
	if !slices.ContainsFunc(DrivesOf(c.v, node), func(id ident.Drive) bool { return !c.vacated(id) }) {
		if _, err := c.CheckRemoveNode(node, false); err == nil {
			return "objstore admin node remove " + c.word(node) + c.elsewhere(node)
		}
	}
	if _, err := c.CheckRemoveDrive(id, false); err != nil {
		return ""
	}
	return fmt.Sprint("objstore admin drive remove ", uint32(id))
}

// elsewhere returns the flag that sends a removal to another node, because none can remove itself.
func (c *Cluster) elsewhere(removed ident.Node) string {
	if removed != c.in.Self {
		return ""
	}
	return " --endpoint " + c.OtherEndpoint()
}

// OtherEndpoint returns the admin port of a member that has answered, other than this node.
func (c *Cluster) OtherEndpoint() string {
	for _, id := range c.v.Members() {
		if id != c.in.Self && c.answered(id) {
			return c.in.Scheme + c.v.Nodes[id].Admin
		}
	}
	return "ADMIN_URL_OF_ANOTHER_NODE"
}
