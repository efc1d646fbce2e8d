package diagnose

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

// partitioned is a node behind the real admin API that reaches no other node.
type partitioned struct {
	servertest.Node
	t       *testing.T
	cluster string
	id      uint32
	members *[]admin.NodeInfo
}

func (p partitioned) Info(context.Context) (admin.Info, error) {
	nodes := slices.Clone(*p.members)
	nodes[p.id-1].State = admin.StateAlive
	return admin.Info{ClusterID: p.cluster, AnsweredBy: p.id, Nodes: nodes}, nil
}

func (p partitioned) NodeReport(_ context.Context, node uint32) (admin.NodeReport, error) {
	if node != p.id {
		return admin.NodeReport{}, oerr.E("test", oerr.Unavailable, errors.New("no route"))
	}
	return admin.NodeReport{Node: node, Version: "v" + p.cluster, Errors: []string{"some metrics: too many"}}, nil
}

func (p partitioned) Check(_ context.Context, _ uint32, q fabric.Question) (fabric.Answer, error) {
	if q.Op != "host" && q.Op != "end" {
		p.t.Errorf("pfc-check was asked to %q", q.Op)
	}
	return fabric.Answer{Done: true, Body: []byte("{}")}, nil
}

func (p partitioned) Traffic(context.Context) (admin.Traffic, error) {
	return admin.Traffic{}, oerr.E("test", oerr.Unavailable, errors.New("no route"))
}

func (p partitioned) UpgradeStatus(context.Context) (admin.Upgrade, error) {
	return admin.Upgrade{}, oerr.E("test", oerr.Unavailable, errors.New("no route"))
}

func (p partitioned) serve() string {
	handler := servertest.Handler(p.t, server.Config{}, p)
	server := httptest.NewServer(handler)
	p.t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func collectFrom(t *testing.T, addresses ...string) *Archive {
	opts := Options{SpeedTime: maxMeasurementTime, Progress: func(string) {},
		Connect: func(endpoint string) (*admin.Client, error) {
			return admin.NewClient([]string{endpoint}, "key", "secret", "us-east-1")
		}}
	for _, address := range addresses {
		opts.Endpoints = append(opts.Endpoints, "http://"+address)
	}
	return Collect(t.Context(), opts)
}

func TestANodeThatIsCutOffIsAskedDirectlyAndNeverMistakenForAnother(t *testing.T) {
	var members []admin.NodeInfo
	serve := func(cluster string, id uint32) string {
		return partitioned{servertest.Node{}, t, cluster, id, &members}.serve()
	}
	first := serve("ours", 1)
	for i, address := range []string{first, serve("ours", 2), first, serve("theirs", 4)} {
		members = append(members, admin.NodeInfo{ID: uint32(i + 1), Name: "n" + string(rune('1'+i)), State: admin.StateDead, Admin: address})
	}
	a := collectFrom(t, first)
	if n := a.nodes[1]; !n.cutOff || n.report.Node != 2 || n.view.AnsweredBy != 2 || n.member.Host == nil {
		t.Errorf("n2: %+v", n)
	}
	for _, n := range a.nodes[2:] {
		if n.unreachable == nil || !strings.Contains(n.unreachable.Error(), "another node answers") || n.report.Version != "" {
			t.Errorf("%s: %+v", n.Name, n)
		}
	}
	for _, want := range []string{"cut off", "n1, n2: some metrics: too many", "it needs two nodes that reach each other"} {
		if !strings.Contains(a.summary(), want) {
			t.Errorf("the summary lacks %q:\n%s", want, a.summary())
		}
	}
}

func TestAnEndpointThatHangsIsNotWaitedFor(t *testing.T) {
	hung := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer hung.Close()
	members := []admin.NodeInfo{{ID: 1, Name: "n1"}}
	working := partitioned{servertest.Node{}, t, "ours", 1, &members}.serve()
	if a := collectFrom(t, hung.Listener.Addr().String(), working); a.endpoint != "http://"+working {
		t.Errorf("used %q: %v", a.endpoint, a.Gaps())
	}
}

func TestNamesCannotLeaveTheFolderOrActOnATerminal(t *testing.T) {
	for name, want := range map[string]string{"n1.example.net": "n1.example.net", "../../x": "_._.._x", "..": "_.", "a b\x1b/": "a_b__"} {
		if got := fileName(name); got != want {
			t.Errorf("fileName(%q) = %q, want %q", name, got, want)
		}
	}
	a := &Archive{local: &node{NodeInfo: admin.NodeInfo{Name: "\x1b[2J"}}}
	a.miss("n1", "everything", errors.New("\x1b]0;title\a"))
	if text := a.summary() + strings.Join(a.GapLines(), ""); strings.ContainsAny(text, "\x1b\a") {
		t.Errorf("%q", text)
	}
}
