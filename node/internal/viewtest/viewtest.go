// Package viewtest builds cluster maps for tests.
package viewtest

import (
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

// New returns k+m nodes with one drive each, one placement group over all of them, and one metadata group of three.
func New(k, m uint8) *cluster.View {
	p := erasure.Profile{K: k, M: m}
	v := &cluster.View{Formed: true, Profile: p, Nodes: map[ident.Node]*cluster.Node{}, Drives: map[ident.Drive]*cluster.Drive{}, Groups: map[ident.Group]*cluster.Group{}}
	pg, g := cluster.PG{Profile: p}, &cluster.Group{ID: 1}
	for i := 1; i <= p.N(); i++ {
		v.Nodes[ident.Node(i)] = &cluster.Node{ID: ident.Node(i)}
		v.Drives[ident.Drive(i)] = &cluster.Drive{ID: ident.Drive(i), Node: ident.Node(i), Incarnation: 1}
		pg.Drives = append(pg.Drives, ident.Drive(i))
		if i <= 3 {
			g.Replicas = append(g.Replicas, cluster.Replica{ID: host.ReplicaID(ident.Drive(i), 1), Node: ident.Node(i), Drive: ident.Drive(i)})
		}
	}
	v.PGs, v.Groups[1] = []cluster.PG{pg}, g
	return v
}
