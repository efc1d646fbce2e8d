package condition

import (
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/iam/oidc"
	"objstore/internal/ident"
)

func TestAProviderOutageNamesTheOldestTrustedKeys(t *testing.T) {
	in := Input{View: &cluster.View{Nodes: map[ident.Node]*cluster.Node{}}, Reports: map[ident.Node]Report{}}
	day := func(n int) oidc.Outage {
		return oidc.Outage{Cause: "answered\x1b 502", KeysFrom: time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC)}
	}
	for i, outages := range []map[string]oidc.Outage{{"corp": day(2)}, {"corp": day(1), "k8s": {}}, {"corp": {}}, nil} {
		id := ident.Node(i + 1)
		in.View.Nodes[id], in.Reports[id] = &cluster.Node{ID: id, Name: "n" + string(rune('1'+i))}, Report{Providers: outages}
	}
	n := (&advisor{Cluster: &Cluster{in: in, v: in.View}}).providerNotices()
	if len(n) != 2 || !strings.Contains(n[0].Text, "keys from 2026-01-01") || !strings.Contains(n[0].Text, "n3") ||
		strings.ContainsAny(n[0].Text, "4\x1b") || !strings.Contains(n[1].Text, "refused") {
		t.Errorf("got %+v", n)
	}
}
