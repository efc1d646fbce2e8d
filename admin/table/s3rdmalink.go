package table

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"objstore/admin"
)

// writeS3RDMALinks prints a table of self-tests and one of source addresses.
func writeS3RDMALinks(w io.Writer, i *admin.Info) {
	var tests, sources strings.Builder
	for _, n := range i.S3RDMA {
		for _, p := range n.Ports {
			if p.Link == nil {
				continue
			}
			for _, t := range p.Link.SelfTests {
				fmt.Fprintf(&tests, "%s\t%s\t%s\t%s\t%d\t%s\n", t.Result, nodeName(i, n.Node), p.Name, t.Transport, t.Failures, tableCell(t.Reason))
			}
			for _, s := range p.Link.Sources {
				link := p.Link.Layer + " " + s.Interface
				if p.Link.LID != 0 {
					link = fmt.Sprintf("%s LID %d P_Key 0x%04x", p.Link.Layer, p.Link.LID, p.Link.PKey)
				}
				fmt.Fprintf(&sources, "%s\t%s\t%s\t%s\t%d\t%d\t%s\n", s.Address, nodeName(i, n.Node), p.Name, tableCell(link), s.TrafficClass, s.ServiceLevel, tableCell(s.Warning))
			}
		}
	}
	if tests.Len() > 0 {
		fmt.Fprint(w, "\nS3 RDMA SELF-TEST\tNODE\tPORT\tTRANSPORT\tFAILURES\tREASON\n", tests.String())
	}
	if sources.Len() > 0 {
		fmt.Fprint(w, "\nS3 RDMA SOURCE\tNODE\tPORT\tLINK\tTRAFFIC CLASS\tSERVICE LEVEL\tWARNING\n", sources.String())
	}
}

// tableCell puts text on one line without tabs.
func tableCell(text string) string { return cmp.Or(strings.Join(strings.Fields(text), " "), "-") }
