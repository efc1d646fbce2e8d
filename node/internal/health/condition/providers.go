package condition

import (
	"fmt"
	"time"

	"objstore/admin"
	"objstore/iam/oidc"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/ident"
)

// providerNotices names the OpenID Connect providers whose keys some nodes cannot fetch.
func (a *advisor) providerNotices() (notices []finding) {
	nodes, oldest := map[string][]ident.Node{}, map[string]oidc.Outage{}
	for _, id := range a.v.Members() {
		for name, outage := range a.in.Reports[id].Providers {
			nodes[name] = append(nodes[name], id)
			if from := oldest[name].KeysFrom; from.IsZero() || (!outage.KeysFrom.IsZero() && outage.KeysFrom.Before(from)) {
				oldest[name] = outage
			}
		}
	}
	for _, name := range sortedKeys(nodes) {
		effect := "its tokens are refused there"
		if from := oldest[name].KeysFrom; !from.IsZero() {
			effect = "keys from " + from.UTC().Format(time.DateTime) + " UTC are still trusted, even if it has withdrawn them"
		}
		notices = append(notices, notice(admin.KindProviderKeys, "provider "+name,
			fmt.Sprintf("%s cannot fetch the keys of provider %s, so %s: %q", enumerate("node", a.names(nodes[name])), name, effect, oldest[name].Cause),
			offer("Restore the nodes' access to the provider, or check its address", "objstore admin provider show "+shellword.Quote(name))...))
	}
	return notices
}
