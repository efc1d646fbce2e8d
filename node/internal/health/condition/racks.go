package condition

import (
	"fmt"
	"regexp"
	"strings"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
)

// minRacks is the fewest racks in which a majority of the voters survives the loss of any one.
const minRacks = 3

// nodesByRack returns the names of the nodes that are meant to take data, by their label or "".
func nodesByRack(v *cluster.View) map[string][]string {
	racks := map[string][]string{}
	for _, id := range sortedKeys(dataNodes(v)) {
		n := v.Nodes[id]
		racks[n.Rack] = append(racks[n.Rack], n.Name)
	}
	return racks
}

// awaitingRack returns the names of the nodes that take no data until they have a label.
func awaitingRack(v *cluster.View) []string {
	if !v.RequiresRack() {
		return nil
	}
	return nodesByRack(v)[""]
}

func labelFix(names []string) string {
	if len(names) == 1 {
		return "set OBJ_RACK on node " + names[0] + " and restart it"
	}
	return "set OBJ_RACK on " + enumerate("node", names) + " and restart them one at a time"
}

// UnlabelledNote names the nodes that take no data for lack of a label, with the fix. It may be "".
func UnlabelledNote(v *cluster.View) string {
	if names := awaitingRack(v); len(names) > 0 {
		return "a node without a rack label takes no data; " + labelFix(names)
	}
	return ""
}

func (a *advisor) unlabelledNotices() []finding {
	names := awaitingRack(a.v)
	if len(names) == 0 {
		return nil
	}
	return []finding{notice(admin.KindLayout, enumerate("node", names),
		describe("node", names, "unused for lack of a rack label"), say("To move data there, %s.", labelFix(names)))}
}

// rackNotices reports labels that do not protect reads against the loss of one rack. A cluster with
// a single label asks for no such protection.
func (a *advisor) rackNotices() []finding {
	racks := nodesByRack(a.v)
	unlabelled := racks[""]
	delete(racks, "")
	if !a.v.Formed || len(racks) < 2 {
		return nil
	}
	if len(unlabelled) > 0 && !a.v.RequiresRack() {
		return []finding{notice(admin.KindUnderprotected, "racks",
			"racks are ignored because "+describe("node", unlabelled, "without a rack label"),
			say("To spread data over the racks, %s.", labelFix(unlabelled)))}
	}
	rack, need := a.vitalRack(len(racks))
	if rack == "" {
		return lookalikeNotices(racks)
	}
	return []finding{notice(admin.KindUnderprotected, "racks", "reads do not survive the loss of rack "+rack,
		say("%s. If this lasts after rebalancing, add nodes outside rack %s.", need, rack))}
}

// labelWord captures a word of a label, or a number without its leading zeros.
var labelWord = regexp.MustCompile(`[-_.]*(?:([a-z]+)|0*([0-9]+))[-_.]*`)

// lookalikeNotices reports two labels such as rack1 and Rack-01. If they name one rack, it gets the
// shards of two, and the cluster survives less than status says.
func lookalikeNotices(racks map[string][]string) []finding {
	seen := map[string]string{}
	for _, label := range sortedKeys(racks) {
		words := labelWord.ReplaceAllString(strings.ToLower(label), "$1$2 ")
		common, found := seen[words]
		if !found {
			seen[words] = label
			continue
		}
		if len(racks[label]) > len(racks[common]) {
			label, common = common, label
		}
		return []finding{notice(admin.KindUnderprotected, "racks",
			fmt.Sprintf("the labels %s and %s look alike, but count as two racks", label, common),
			say("To correct that, %s. Use %s for the same rack, or a distinct label for another.", labelFix(racks[label]), common))}
	}
	return nil
}

// vitalRack returns a rack that reads will need even after the unfinished moves, and the rule that
// it breaks. It returns "" if there is none.
func (c *Cluster) vitalRack(racks int) (rack, need string) {
	held := map[string]int{}
	exceeds := func(drives []ident.Drive, limit int) string {
		clear(held)
		for _, id := range drives {
			rack := c.v.Nodes[c.v.Drives[id].Node].Rack
			held[rack]++
			if rack != "" && held[rack] > limit {
				return rack
			}
		}
		return ""
	}
	for p := range c.usedPGs() {
		m := int(p.Profile.M)
		if rack := exceeds(p.Drives, m); rack != "" && m > 0 { // no parity is a finding of its own
			return rack, fmt.Sprintf("Profile %s allows %s in a rack, so it needs %d racks with enough nodes and space",
				p.Profile, count(m, "shard"), max(minRacks, (p.Profile.N()+m-1)/m))
		}
	}
	for _, id := range sortedKeys(c.v.Groups) {
		var voters []ident.Drive
		for _, r := range c.v.Groups[id].Replicas {
			if !r.Learner {
				voters = append(voters, r.Drive)
			}
		}
		limit := len(voters) / 2 // a group has one voter too many for a moment while one moves
		if racks < minRacks {
			limit = (len(voters) - 1) / 2
		}
		if rack := exceeds(voters, limit); rack != "" {
			return rack, fmt.Sprintf("Metadata needs %d racks, and most voters of a group outside each", minRacks)
		}
	}
	return "", ""
}
