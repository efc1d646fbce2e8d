package condition

import (
	"slices"

	"objstore/admin"
	"objstore/internal/ident"
)

// masterKeyFaults names the nodes that cannot use the default master key.
func (a *advisor) masterKeyFaults() []finding {
	ids := slices.DeleteFunc(a.members(), func(id ident.Node) bool { return a.in.Reports[id].KeyProblem == "" })
	if len(ids) == 0 {
		return nil
	}
	nodes := enumerate("node", a.names(ids))
	f := degraded(admin.KindMasterKey, nodes, nodes+" cannot use the master key",
		offer("Correct the key file or the access to Vault, and then check", "objstore admin kms status")...)
	for _, id := range ids {
		f.Causes = append(f.Causes, "node "+a.name(id)+": "+a.in.Reports[id].KeyProblem)
	}
	return []finding{f}
}
