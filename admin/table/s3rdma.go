package table

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"objstore/admin"
)

func hasS3RDMAPort(list []admin.S3RDMAInfo) bool {
	return slices.ContainsFunc(list, func(i admin.S3RDMAInfo) bool { return len(i.Ports) > 0 })
}

// writeS3RDMA prints a line for each node and port. Without any port, only verbose gives the reasons.
func writeS3RDMA(w io.Writer, i *admin.Info, verbose bool) {
	if len(i.S3RDMA) == 0 {
		return
	}
	if !hasS3RDMAPort(i.S3RDMA) {
		if verbose {
			fmt.Fprintln(w, "\nNo node reports a port for S3 over RDMA. Ordinary S3 requests are not affected.")
			writeS3RDMAReasons(w, i)
		}
		writeS3RDMADirect(w, i)
		return
	}
	fmt.Fprintln(w, "\nS3 OVER RDMA\tNODE\tPORT\tADDRESS\tRDMA MTU\tFREE INITIATORS\tCONNECTIONS\tDEVICE FAILED\tREOPENED")
	for _, n := range i.S3RDMA {
		if len(n.Ports) == 0 {
			fmt.Fprintf(w, "%s\t%s\t-\t-\t-\t-\t-\t-\t-\n", n.State, nodeName(i, n.Node))
		}
		for _, p := range n.Ports {
			state := n.State
			if !p.Up && p.FailedSelfTest() {
				state = admin.S3RDMADeclining // the reason is in the table of self-tests
			} else if !p.Up {
				state = strings.TrimSuffix("down: "+p.Reason, ": ")
			} else if p.PathFault() != "" && p.Paths.Silent {
				state = "silent"
			} else if p.PathFault() != "" {
				state = "partly silent"
			}
			name := p.Name
			if p.Soft {
				name += " (soft)"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%d of %d\t%d\t%d\t%d\n", state, nodeName(i, n.Node), name, p.Address, p.MTUBytes, p.Free, p.Initiators, p.Connections, p.DeviceFailures, p.Reopened)
		}
	}
	writeS3RDMAReasons(w, i)
	writeS3RDMAPaths(w, i)
	writeS3RDMALinks(w, i)
	writeS3RDMADirect(w, i)
}

// writeS3RDMAReasons says why nodes decline. Nodes with the same reason share a line.
func writeS3RDMAReasons(w io.Writer, i *admin.Info) {
	nodes := map[string][]string{}
	for _, n := range i.S3RDMA {
		if n.Reason != "" {
			nodes[n.Reason] = append(nodes[n.Reason], nodeName(i, n.Node))
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(nodes)) {
		fmt.Fprintf(w, "declining on node %s: %s\n", strings.Join(nodes[reason], ", "), tableCell(reason))
	}
}
