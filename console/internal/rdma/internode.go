package rdma

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/console/internal/ui"
)

func internodeVerdict(nodes []*node, paths []pathGroup, events []event) verdict {
	var bytes split
	for _, n := range filter(nodes, func(n *node) bool { return n.traffic != nil }) {
		bytes.known = true
		for _, p := range n.traffic.Peers {
			bytes.add(p.RDMA, p.TCP)
		}
	}
	v := verdict{ID: "internode", Hop: "Between nodes", Other: "TCP", Shares: bytes.shares(), Emulated: slices.ContainsFunc(nodes, (*node).emulatedRails)}
	on, silent := filter(nodes, func(n *node) bool { return n.internode != nil }), filter(nodes, (*node).silent)
	switch {
	case len(nodes) == 1:
		v.judgement, v.Shares = judge(normal, "No data travels between nodes", "This cluster has one node.", ""), nil
	case len(nodes)-len(silent) < 2 && len(on) > 0:
		v.judgement = judge(unknown, "Unknown", "No other node responds.", "Start the other nodes, or check their network.")
	case len(on) == 0:
		v.judgement = internodeOff(nodes)
	case len(paths) > 0 && paths[0].State >= pathDegraded:
		v.judgement = brokenPaths(nodes, paths)
	default:
		v.judgement = workingPaths(bytes, events, on[0].internode.MinSize).withUncounted(nodes)
	}
	v.judgement = v.withUnknown(silent)
	return v
}

func internodeOff(nodes []*node) judgement {
	j := judge(normal, "TCP carries the data", "RDMA between nodes is off: `OBJ_RDMA_INTERNODE` is `off`.",
		"Run the network check, then set `OBJ_RDMA_INTERNODE=on` on every node and restart them one at a time.")
	if without := filter(nodes, (*node).lacksAdapter); len(without) > 0 {
		j.Meaning += prosef(" There is also no usable RDMA adapter on %s.", nodeNames(without))
		j.Fix = "Nothing, if TCP is fast enough. For RDMA, every node needs an adapter that passes the network check, and `OBJ_RDMA_INTERNODE=on`."
	}
	return j
}

// brokenPaths judges a cluster in which some paths have lost RDMA, or one of their rails.
func brokenPaths(nodes []*node, paths []pathGroup) judgement {
	lost, known := 0, len(nodes)*(len(nodes)-1)
	for _, g := range paths {
		switch g.State {
		case pathUnknown:
			known -= g.Count
		case pathOff, pathTCP, pathFailing:
			lost += g.Count
		case pathRDMA, pathDegraded:
		}
	}
	worst := paths[0]
	j := judgement{Tone: worst.State.Tone(), explanation: worst.explanation, Detail: worst.Detail}
	j.Meaning += prosef(" This affects %s.", worst.Paths())
	switch {
	case worst.State == pathFailing:
		j.Headline = "Large shards are failing"
	case lost == known:
		j.Tone, j.Headline = bad, "RDMA is down, and TCP carries the data"
	case lost > 0:
		j.Headline = fmt.Sprintf("TCP fallback on %s of %s", humanize.Comma(int64(lost)), ui.Plural(int64(known), "path"))
	default:
		j.Headline = "RDMA runs on fewer rails"
	}
	return j
}

// workingPaths judges a cluster in which all known paths are ready.
func workingPaths(bytes split, events []event, minSize int64) judgement {
	small := prosef("shards below `OBJ_RDMA_MIN_SIZE` (%s)", ui.Bytes(float64(minSize)))
	rdma, tcp := bytes.latest()
	if e, ok := recentEvent(events, fallback); ok {
		if slices.ContainsFunc(e.nodes, (*node).requiresRDMA) {
			return judge(warning, "Some shard transfers failed", "All paths are ready now. "+e.summary("shard")+" `OBJ_RDMA_FALLBACK=require` forbids TCP.", e.Fix)
		}
		return judge(warning, "Some shards fell back to TCP", "All paths are ready now. "+e.summary("shard"), e.Fix)
	}
	fellBack := bytes.bytesPerSecond() == 0 && slices.ContainsFunc(events, func(e event) bool { return e.Kind == fallback && !e.harmless() })
	switch {
	case !bytes.known:
		return judge(unknown, "RDMA is ready", "All paths are connected, but their traffic is unknown.", "")
	case rdma+tcp == 0:
		return judge(normal, "RDMA is ready, with no traffic yet", "All paths are connected. Large objects will use them; "+small+" use TCP.", "")
	case rdma < tcp && fellBack:
		return judge(normal, "RDMA is ready", "All paths are connected now. Earlier, shards fell back to TCP for the reasons below.", "")
	case rdma < tcp:
		return judge(normal, "RDMA is ready, but most shards are small", "This is normal: "+small+" use TCP by design.", "")
	case tcp > 0 && fellBack:
		return judge(good, "RDMA carries the data", "All paths are connected. TCP carried earlier fallbacks, and "+small+".", "")
	}
	return judge(good, "RDMA carries the data", "All paths are connected. Only "+small+" use TCP, by design.", "")
}

// lacksAdapter reports whether the node looked for an adapter to serve clients, and found none that it can use.
func (n *node) lacksAdapter() bool {
	return n.s3 != nil && n.s3.State == admin.S3RDMADeclining && len(n.s3.Ports) == 0 && n.s3.Reason != ""
}
