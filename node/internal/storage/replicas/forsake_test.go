package replicas

import (
	"net"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/test/testport"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/viewtest"
)

func TestOnlyDrivesThatAreLostAreForsaken(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	up := l.Addr().String()
	defer l.Close()
	down := testport.Reserve(t)
	v := viewtest.New(1, 1)
	v.Nodes[2].Name, v.Nodes[2].Internode = "n2", down
	v.Nodes[3] = &cluster.Node{ID: 3, Name: "n3", Internode: up}
	for id, node := range map[ident.Drive]ident.Node{3: 3, 4: 1, 5: 2} {
		v.Drives[id] = &cluster.Drive{ID: id, Node: node, Incarnation: 1}
	}
	h := &Hosts{cfg: Config{Self: 1, Settings: &config.Settings{DialTimeout: 10 * time.Second}}}
	folders := []folder.Folder{{Dir: "/one", Identity: cluster.Identity{Drive: 1}}}
	for _, c := range []struct {
		name  string
		lost  []ident.Drive
		wants string // in the refusal
	}{
		{"one of this node", []ident.Drive{4}, ""},
		{"one in use", []ident.Drive{1}, "drive 1 is present at /one"},
		{"an unknown one", []ident.Drive{9}, "does not know drive 9"},
		{"a node that is down", []ident.Drive{2, 5}, ""},
		{"half of it", []ident.Drive{2}, "which also has drive 5"},
		{"a node that is up", []ident.Drive{3}, "which still answers at " + up},
	} {
		err := h.checkLost(t.Context(), v, folders, c.lost)
		if (c.wants == "" && err != nil) || (c.wants != "" && (err == nil || !strings.Contains(err.Error(), c.wants))) {
			t.Errorf("%s: %v, expected %q", c.name, err, c.wants)
		}
	}
}
