package condition

import (
	"maps"
	"slices"

	"objstore/admin"
	"objstore/internal/ident"
)

// masterKeyFaults names the nodes that cannot use the default master key.
func (a *advisor) masterKeyFaults() []finding {
	ids := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool { return a.in.Reports[id].KeyProblem == "" })
	if len(ids) == 0 {
		return a.namedKeyFaults()
	}
	nodes := enumerate("node", a.names(ids))
	f := degraded(admin.KindMasterKey, nodes, nodes+" cannot use the master key",
		offer("Correct the key file or the access to Vault, and then check", "objstore admin kms status")...)
	for _, id := range ids {
		f.Causes = append(f.Causes, "node "+a.v.NodeName(id)+": "+a.in.Reports[id].KeyProblem)
	}
	return append([]finding{f}, a.namedKeyFaults()...)
}

// namedKeyFaults names the other listed keys that some node cannot use.
func (a *advisor) namedKeyFaults() []finding {
	failing := map[string][]ident.Node{}
	for _, id := range a.v.Members() {
		for name := range a.in.Reports[id].NamedKeyProblems {
			if a.v.MasterKeys[name] != nil {
				failing[name] = append(failing[name], id)
			}
		}
	}
	if len(failing) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(failing))
	f := degraded(admin.KindMasterKey, enumerate("master key", names), describe("master key", names, "unusable"),
		step{Text: "Correct the key file or the key in Vault, and then check", Command: "objstore admin kms status"},
		say("If you revoked a key on purpose, also remove it with objstore admin kms remove."))
	for _, name := range names {
		ids := failing[name]
		f.Causes = append(f.Causes, "key "+name+" on "+enumerate("node", a.names(ids))+": "+a.in.Reports[ids[0]].NamedKeyProblems[name])
	}
	return []finding{f}
}
