package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
)

// scalingNode records the last change, and answers every status request with status.
type scalingNode struct {
	fakeNode
	req    admin.LayoutRequest
	status func() admin.Rebalance
}

func (n *scalingNode) ChangeLayout(_ context.Context, req admin.LayoutRequest) (admin.LayoutChange, error) {
	n.req = req
	return admin.LayoutChange{Summary: "Changed.", Drives: []uint32{4}}, nil
}

func (n *scalingNode) Rebalance(context.Context) (admin.Rebalance, error) { return n.status(), nil }

// run executes an admin command against the node.
func (n *scalingNode) run(ctx context.Context, t *testing.T, command string) (code int, out, errs string) {
	t.Helper()
	handler := servertest.Handler(t, server.Config{}, n)
	server := httptest.NewServer(handler)
	defer server.Close()
	var o, e bytes.Buffer
	code = execute(ctx, strings.Fields("admin "+command+" --endpoint "+server.URL), env{environ: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, out: &o, err: &e})
	return code, o.String(), e.String()
}

func TestLayoutCommandsSendWhatWasTyped(t *testing.T) {
	nodes := func(names ...string) admin.Selection { return admin.Selection{Nodes: names} }
	for command, want := range map[string]admin.LayoutRequest{
		"node drain n1,n2 3 --wait=false": {Op: admin.LayoutDrain, Selection: nodes("n1", "n2", "3")},
		"drive activate 4 5":              {Op: admin.LayoutActivate, Selection: admin.Selection{Nodes: []string{}, Drives: []uint32{4, 5}}},
		"node remove n1 --abandon-shards": {Op: admin.LayoutRemove, Selection: nodes("n1"), AbandonShards: true},
		"node maintenance n1 off ON":      {Op: admin.LayoutMaintenanceOn, Selection: nodes("n1", "off")},
		"node maintenance --all off":      {Op: admin.LayoutMaintenanceOff, Selection: nodes([]string{}...), AllNodes: true},
		"profile retire 1+0":              {Op: admin.LayoutRetireProfile, Selection: nodes([]string{}...), Profile: "1+0"},
		"profile retire 1+0 --cancel":     {Op: admin.LayoutReopenProfile, Selection: nodes([]string{}...), Profile: "1+0"},
		"profile set 4+2":                 {Op: admin.LayoutSetProfile, Selection: nodes([]string{}...), Profile: "4+2"},

		"node maintenance 2 1":                  {}, // usage errors
		"node maintenance on":                   {},
		"node maintenance n1 on --all":          {},
		"node remove n1 n2":                     {},
		"profile retire 1+0 --cancel --dry-run": {},
		"node drain":                            {},
		"drive drain n1":                        {},
	} {
		n, wantCode := &scalingNode{}, exitOK
		if want.Op == "" {
			wantCode = exitUsage
		}
		if code, _, errs := n.run(t.Context(), t, command); code != wantCode || !reflect.DeepEqual(n.req, want) {
			t.Errorf("%s: sent %+v, status %d: %s", command, n.req, code, errs)
		}
	}
}

func TestADrainPrintsOneJSONDocumentHoweverItEnds(t *testing.T) {
	for state, want := range map[admin.RebalanceState]int{admin.RebalanceIdle: exitOK, admin.RebalancePaused: exitUnfinished, admin.RebalanceMoving: exitInterrupted} {
		ctx, interrupt := context.WithCancel(t.Context())
		n := &scalingNode{status: func() admin.Rebalance {
			if want == exitInterrupted {
				interrupt()
			}
			return admin.Rebalance{State: state, Draining: []admin.DrainingDrive{{DriveRef: admin.DriveRef{Drive: 4}, Drained: want == exitOK}}}
		}}
		code, out, errs := n.run(ctx, t, "drive drain 4 --json")
		interrupt()
		var change admin.LayoutChange
		if err := json.Unmarshal([]byte(out), &change); err != nil || code != want || (change.NextAction == "Run: objstore admin drive remove 4") != (want == exitOK) {
			t.Errorf("%s: status %d, %v: %s%s", state, code, err, out, errs)
		}
		if want == exitInterrupted && !strings.Contains(errs, "the cluster goes on") {
			t.Errorf("an interrupt printed %q", errs)
		}
	}
}
