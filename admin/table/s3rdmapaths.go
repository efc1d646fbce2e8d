package table

import (
	"fmt"
	"io"

	"objstore/admin"
)

// writeS3RDMAPaths prints a line for each port that does not reach its clients.
func writeS3RDMAPaths(w io.Writer, i *admin.Info) {
	for _, n := range i.S3RDMA {
		for _, p := range n.Ports {
			fault := p.PathFault()
			if fault == "" {
				continue
			}
			if p.Paths.Silent && p.Paths.Broken > 0 {
				fault += "; another port reaches " + p.Paths.NameClients()
			}
			fmt.Fprintf(w, "port %s of node %s %s\n", p.Name, nodeName(i, n.Node), fault)
		}
	}
}
