package table

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"objstore/admin"
)

// writeTCPShardsNote names the nodes that have served RDMA clients but exchange shards by TCP.
// That is the default and no fault, so it is neither a warning nor part of the status.
func writeTCPShardsNote(w io.Writer, i *admin.Info) {
	used := func(p admin.S3RDMAPort) bool { return p.Paths != nil && p.Paths.Bytes > 0 }
	var nodes []string
	for _, n := range i.S3RDMA {
		hasRails := slices.ContainsFunc(i.RDMA, func(r admin.RDMAInfo) bool { return r.Node == n.Node })
		if !hasRails && slices.ContainsFunc(n.Ports, used) {
			nodes = append(nodes, nodeName(i, n.Node))
		}
	}
	if len(nodes) == 0 || len(i.S3RDMA) < 2 {
		return
	}
	fmt.Fprintf(w, "\nnote: Clients use RDMA, but shards travel by TCP on node %s.\n"+
		"With TLS, large uploads then take over twice the CPU time. "+
		"Run pfc-check, and then set OBJ_RDMA_INTERNODE=on on every node.\n", strings.Join(nodes, ", "))
}
