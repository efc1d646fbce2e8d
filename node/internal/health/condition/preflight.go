package condition

import (
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/internal/config"
	"objstore/internal/ident"
)

// Preflight is what a node that works today reports about its future: what will expire, what would
// fail its next start, and what must equal the other nodes' values. Each yields only a notice, and
// one notice covers all nodes with the same problem. A value that is not reported is never
// taken for a difference.
type Preflight struct {
	Certificates map[CertificateUse]Expiry `json:"certificates,omitempty"` // those in use
	// BadFiles has the errors with which the next start would fail, by the setting or flag that names the file.
	BadFiles map[string]string `json:"bad_files,omitempty"`
	Settings map[string]string `json:"settings,omitempty"` // config.Settings.Shared
	// NodeKeyID names the key with which the node has last sealed all its working folders.
	NodeKeyID string `json:"node_key_id,omitempty"`
}

// NodeKeyFile is the key of Preflight.BadFiles for the node key.
const NodeKeyFile = "OBJ_NODE_KEY_FILE"

const maxListedValues = 4

// preflightNotices returns what will break later, beginning with the most harmful.
func (a *advisor) preflightNotices() []finding {
	return slices.Concat(a.fileNotices(), a.certificateNotices(), a.backupNotices(), a.nodeKeyNotices(), a.settingNotices())
}

// groupBy returns the members by a value of their reports. It omits those for which known is false.
func (a *advisor) groupBy(value func(Report) (text string, known bool)) map[string][]ident.Node {
	groups := map[string][]ident.Node{}
	for _, id := range a.v.Members() {
		if text, known := value(a.in.Reports[id]); known {
			groups[text] = append(groups[text], id)
		}
	}
	return groups
}

// reportedNames returns the sorted keys that a map has in any report.
func (a *advisor) reportedNames(of func(Report) map[string]string) []string {
	names := map[string]bool{}
	for _, r := range a.in.Reports {
		for name := range of(r) {
			names[name] = true
		}
	}
	return sortedKeys(names)
}

func (a *advisor) fileNotices() (notices []finding) {
	for _, file := range a.reportedNames(func(r Report) map[string]string { return r.BadFiles }) {
		cause := func(id ident.Node) string { return a.in.Reports[id].BadFiles[file] }
		ids := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool { return cause(id) == "" })
		if len(ids) == 0 {
			continue
		}
		nodes := enumerate("node", a.names(ids))
		text := nodes + " would fail to start again: "
		if slices.ContainsFunc(ids, func(id ident.Node) bool { return cause(id) != cause(ids[0]) }) {
			text += "on node " + a.v.NodeName(ids[0]) + ", "
		}
		f := notice(admin.KindStartFile, nodes, text+cause(ids[0]), say("Correct the file before the next restart."))
		if file == NodeKeyFile {
			f.Steps = offer("Stop no node, and restore the file from a copy. If there is none, take a backup now, "+
				"with an access key from the environment", backupCommand)
		}
		notices = append(notices, f)
	}
	return notices
}

func (a *advisor) nodeKeyNotices() []finding {
	keys := a.groupBy(func(r Report) (string, bool) { return r.NodeKeyID, r.NodeKeyID != "" })
	if len(keys) < 2 {
		return nil
	}
	return []finding{notice(admin.KindNodeKeysDiffer, "cluster", "the node key differs between nodes: "+a.describeValues(keys),
		say("Append the same last line to the key file of every node. Keep the other lines until the node key row of "+
			"objstore admin info shows one ID and names no node."))}
}

func (a *advisor) settingNotices() (notices []finding) {
	for _, name := range a.reportedNames(func(r Report) map[string]string { return r.Settings }) {
		values := a.groupBy(func(r Report) (string, bool) {
			value, known := r.Settings[name]
			return value, known
		})
		if len(values) > 1 {
			notices = append(notices, notice(admin.KindSettingsDiffer, name, name+" differs between nodes: "+a.describeValues(values),
				say("Give every node the same value, and restart those that you change, one at a time.")))
		}
	}
	return notices
}

// describeValues returns text such as `"1h" on node c; "30m" on nodes a and b`, with the rarest value
// first. It shows no digest of a secret.
func (a *advisor) describeValues(nodes map[string][]ident.Node) string {
	return a.listValues(nodes, func(i int, value string) string {
		if strings.HasPrefix(value, config.DigestPrefix) {
			return fmt.Sprint("secret value ", i+1)
		}
		return fmt.Sprintf("%q", value)
	})
}

// listValues is describeValues with the text that show returns for the i-th value.
func (a *advisor) listValues(nodes map[string][]ident.Node, show func(i int, value string) string) string {
	values := sortedKeys(nodes)
	slices.SortFunc(values, func(x, y string) int { // not by value, which would reveal the order of digests
		if more := len(nodes[x]) - len(nodes[y]); more != 0 {
			return more
		}
		return slices.Compare(nodes[x], nodes[y])
	})
	var parts []string
	for i, value := range values[:min(len(values), maxListedValues)] {
		parts = append(parts, show(i, value)+" on "+enumerate("node", a.names(nodes[value])))
	}
	if more := len(values) - len(parts); more > 0 {
		parts = append(parts, count(more, "more value"))
	}
	return strings.Join(parts, "; ")
}
