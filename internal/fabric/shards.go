package fabric

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// NodeFacts are what only a running node can tell of itself.
type NodeFacts struct {
	ID        uint32     `json:"id"`
	Internode netip.Addr `json:"internode"`  // that other nodes know; invalid where they know a name
	Rails     []string   `json:"rails"`      // device:port@address that it uses for shards; empty: RDMA between nodes is off
	PoolBytes int64      `json:"pool_bytes"` // registered for each of them; 0: off
	Pages     string     `json:"pages"`      // that the registered memory has, in words
	HugePages bool       `json:"huge_pages"` // they are reserved huge pages
}

// transport is layer 7: the same phases as layer 6, carried by objstore's own transport between the nodes that have RDMA
// on. It does nothing where no host is such a node.
func (a *active) transport(members []Member) {
	var on []int // indices of members
	var off []string
	for i, m := range members {
		switch {
		case m.Host == nil || a.remotes[i] == nil || m.Host.Node == nil:
		case len(m.Host.Node.Rails) == 0:
			off = append(off, m.Host.Name)
		default:
			on = append(on, i)
		}
	}
	if len(on) == 0 {
		if len(off) > 0 {
			a.opt.Progress(L7 + " was not run: OBJ_RDMA_INTERNODE is off on every node")
		}
		return
	}
	if len(off) > 0 || len(on) < 2 {
		a.out = append(a.out, &Phase{Layer: L7, Kind: Apart, Off: off})
	}
	if len(on) < 2 {
		return
	}
	a.pattern(L7, len(on), func(kind string, pairs []pair) { a.shards(kind, members, on, pairs) })
}

// shards runs one load of objstore's transport: every sender writes to its receivers, all at the same time.
func (a *active) shards(kind string, members []Member, on []int, pairs []pair) {
	p := &Phase{Layer: L7, Kind: kind}
	bySender := map[int][]int{} // flows by index into on
	for i, x := range pairs {
		p.Flows = append(p.Flows, Flow{From: members[on[x.from]].Host.Name, To: members[on[x.to]].Host.Name})
		bySender[x.from] = append(bySender[x.from], i)
	}
	a.around(p, func() {
		ctx, cancel := context.WithTimeout(a.ctx, a.opt.Time+runOverhead)
		defer cancel()
		var all sync.WaitGroup
		for sender, mine := range bySender {
			all.Go(func() {
				body := moveBody{Time: a.opt.Time}
				for _, i := range mine {
					body.To = append(body.To, members[on[pairs[i].to]].Host.Node.ID)
				}
				a.load(ctx, on[sender], opMove, body, p, mine)
			})
		}
		all.Wait()
	})
	p.finish()
}

// take fills in what one end says of a flow.
func (f *Flow) take(r LoadResult) {
	f.Bytes, f.Corrupt, f.Time, f.Err, f.Carried = r.Bytes, r.Corrupt, r.Time, r.Err, r.Carried
}

const byRDMA = "rdma" // as the transport is called that carries by RDMA

// carried judges by what layer 7 was carried, and what of it was wrong on the way.
func (j *judge) carried() {
	const want = "every byte by RDMA"
	if j.p.Kind == Apart {
		for _, host := range j.p.Off {
			j.say("active.carried", host, Unknown, "OBJ_RDMA_INTERNODE is off there", want)
		}
		if len(j.p.Off) == 0 {
			j.say("active.carried", "all", Unknown, "only one node has RDMA on", want)
		}
		return
	}
	total, unsaid := map[string]uint64{}, uint64(0)
	for _, f := range j.p.Flows {
		said := uint64(0)
		for name, n := range f.Carried {
			total[name], said = plus(total[name], n), plus(said, n)
		}
		if f.Bytes > said {
			unsaid = plus(unsaid, f.Bytes-said)
		}
	}
	reasons := j.fallbacks()
	other := uint64(0)
	for name, n := range total {
		if name != byRDMA {
			other = plus(other, n)
		}
	}
	switch {
	case other > 0:
		j.say("active.carried", "all", Fail, fmt.Sprintf("%d MiB by RDMA and %d bytes by TCP; %s", total[byRDMA]>>20, other, orNone(reasons.nonzero())), want)
	case unsaid > 0:
		j.say("active.carried", "all", Unknown, fmt.Sprintf("%d MiB by RDMA, and %d bytes by an unreported transport", total[byRDMA]>>20, unsaid), want)
	case total[byRDMA] > 0:
		j.say("active.carried", "all", Pass, fmt.Sprintf("%d MiB by RDMA%s", total[byRDMA]>>20, j.p.rate()), "")
	}
	if n := reasons.found[wrongSum]; n > 0 {
		j.say("active.payload", "all", Fail, fmt.Sprintf("%d shards whose blocks had a wrong checksum and were sent again", n), "every checksum right")
	}
}

const wrongSum = "checksum" // as the node counts a shard that arrived damaged

// fallbacks is by how much the reasons grew for which nodes sent shards by TCP, over all nodes.
func (j *judge) fallbacks() taken {
	t := taken{found: map[string]uint64{}}
	seen := map[string]bool{} // each node counts once, whatever the number of its ports
	for _, e := range j.p.Ends {
		if seen[e.Host] {
			continue
		}
		seen[e.Host] = true
		for reason, n := range e.After.Fallbacks {
			if grew := Delta(e.Before.Fallbacks[reason], n, false); grew > 0 {
				t.found[reason] += grew
			}
		}
	}
	return t
}

// rate says how fast all flows together were; of emulated devices, whose speed says nothing, it says nothing.
func (p *Phase) rate() string {
	if slices.ContainsFunc(p.Ends, func(e End) bool { return e.profile.Soft }) {
		return ""
	}
	bytes, longest := uint64(0), time.Duration(0)
	for _, f := range p.Flows {
		bytes, longest = bytes+f.Bytes, max(longest, f.Time)
	}
	if longest <= 0 {
		return ""
	}
	return fmt.Sprintf(", %.0f MiB/s", float64(bytes)/(1<<20)/longest.Seconds())
}
