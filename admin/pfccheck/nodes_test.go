package pfccheck

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// many is one node of a cluster of many, two of which have the same name; each answers with its number.
type many struct {
	servertest.Node
	nodes int
}

func (m many) Info(context.Context) (admin.Info, error) {
	i := admin.Info{Nodes: []admin.NodeInfo{{ID: 1001, Name: "twin"}, {ID: 1002, Name: "twin"}}}
	for n := range m.nodes {
		i.Nodes = append(i.Nodes, admin.NodeInfo{ID: uint32(n + 1), Name: fmt.Sprintf("n%d", n+1)})
	}
	return i, nil
}

func (m many) Check(_ context.Context, node uint32, q fabric.Question) (fabric.Answer, error) {
	b, err := json.Marshal(&fabric.Host{Node: &fabric.NodeFacts{ID: node}})
	return fabric.Answer{Done: true, Body: b}, err
}

func TestEveryNodeOfALargeClusterIsReachedByItsName(t *testing.T) {
	h := servertest.Handler(t, server.Config{}, many{nodes: 60})
	s := httptest.NewServer(h)
	defer s.Close()
	c, err := admin.NewClient([]string{s.URL}, "root", "secret", "us-east-1")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	names, dial, err := Nodes(ctx, c)
	if err != nil || len(names) != 62 || !slices.Contains(names, "twin#1002") {
		t.Fatalf("%v, %v", names, err)
	}
	members, remotes := fabric.Collect(ctx, names, dial, 0)
	for i, m := range members {
		switch {
		case m.Err != nil:
			t.Errorf("%s: %v", m.Name, m.Err)
		case m.Name != fmt.Sprintf("n%d", m.Host.Node.ID) && m.Name != fmt.Sprintf("twin#%d", m.Host.Node.ID):
			t.Errorf("%s was answered for by node %d", m.Name, m.Host.Node.ID)
		default:
			if err := remotes[i].Close(); err != nil {
				t.Errorf("%s: %v", m.Name, err)
			}
		}
	}
	if _, err := dial(ctx, "n61"); !oerr.Is(err, oerr.InvalidArgument) {
		t.Errorf("a node that is not there: %v", err)
	}
}
