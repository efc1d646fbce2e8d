package table

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/plural"
)

// writeRDMA prints the section of `admin info`; nothing when RDMA is on nowhere.
func writeRDMA(w io.Writer, i *admin.Info) {
	nodes, names := i.RDMA, i.NodeNames()
	if len(nodes) == 0 {
		return
	}
	fmt.Fprintln(w, "\nRDMA NODE\tRAIL\tSTATE\tGID\tMTU\tCLASS\tQPS\tIN FLIGHT\tQUARANTINED\tSL\tP_KEY")
	for _, n := range nodes {
		for _, r := range n.Rails {
			name := r.Rail
			if r.Soft {
				name += " (soft)"
			}
			class := fmt.Sprint(r.TrafficClass)
			if r.TrafficClass < 0 {
				class = "-"
			}
			level, pkey := "-", "-"
			if r.ServiceLevel != nil {
				level = fmt.Sprint(*r.ServiceLevel)
			}
			if r.PKey != 0 {
				pkey = fmt.Sprintf("0x%04x", r.PKey)
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%s\t%d\t%s of %s\t%s\t%s\t%s\n", nodeName(i, n.Node), name, r.State, r.GID, r.MTU, class, r.QueuePairs,
				measured(r.InflightBytes), display.Human(uint64(r.InflightLimit)), measured(r.QuarantinedBytes), level, pkey)
		}
	}
	fmt.Fprintln(w, "\nRDMA NODE\tPEER\tRAIL\tTRANSPORT\tSTATE\tFAILURES\tWHY")
	for _, n := range nodes {
		for _, p := range n.Peers {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%s\n", nodeName(i, n.Node), nodeName(i, p.Node), p.Rail, p.Transport, p.State,
				p.Failures, names.Annotate(p.Why))
		}
	}
	plain := false
	for _, n := range nodes {
		name := nodeName(i, n.Node)
		plain = plain || n.Plaintext
		for _, port := range n.Skipped {
			fmt.Fprintf(w, "\nnode %s: port %s carries no shards: %s\n", name, port.Port, port.Why)
		}
		var words []string
		for _, reason := range slices.Sorted(maps.Keys(n.Fallbacks)) {
			if c := n.Fallbacks[reason]; c > 0 {
				words = append(words, fmt.Sprintf("%s %d", reason, c))
			}
		}
		if len(words) > 0 {
			fmt.Fprintf(w, "\nnode %s, shards that RDMA did not carry: %s\n", name, strings.Join(words, ", "))
		}
		if c := n.Check; c != nil {
			drift := "nothing has changed since"
			if len(c.Drift) > 0 {
				drift = plural.Count(len(c.Drift), "change") + " since"
			}
			fmt.Fprintf(w, "\nnode %s: pfc-check (%s) reported %s on %s, %s ago; %s\n", name, c.Mode, c.Verdict, c.Taken.UTC().Format("2006-01-02 15:04 UTC"),
				ago(time.Duration(c.AgeSeconds)*time.Second), drift)
		}
		for _, doubt := range n.Fabric {
			fmt.Fprintf(w, "\nwarning: node %s: %s\n", name, doubt)
		}
	}
	if plain {
		fmt.Fprintln(w, "\nRDMA carries shards unencrypted although shard TLS is on: the RDMA network must be isolated")
	}
}

// measured formats a size for which 0 means none, not unknown.
func measured(bytes int64) string { return display.Size(uint64(max(bytes, 0))) }

// ago writes an age in the unit that fits.
func ago(d time.Duration) string {
	switch days := int(d.Hours() / 24); {
	case days > 0:
		return plural.Count(days, "day")
	case d >= time.Hour:
		return plural.Count(int(d.Hours()), "hour")
	}
	return plural.Count(int(max(d, 0).Minutes()), "minute")
}
