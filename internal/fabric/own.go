package fabric

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"objstore/internal/oerr"
)

const (
	flowMemory = 4 << 20 // bytes that a flow reads again and again
	minChunk   = 4 << 10 // bytes
)

// rail is one port of one host that takes part.
type rail struct {
	host     int // index into members
	device   string
	port     int
	lifespan int64 // milliseconds for which its counters are cached, as the host says: maybe anything
	spec     LoadSpec
	end      End // without samples
}

// stale reports a port whose counters are cached for longer than a phase waits: what it shows may be from before.
func (r rail) stale() bool { return r.lifespan > maxSettle.Milliseconds() }

// rails lists the ports that take part. It refuses those of which it cannot be told what objstore would use.
func rails(members []Member, remotes []Remote, opt Options) ([]rail, error) {
	var out []rail
	var unclear []error
	for i, m := range members {
		if m.Host == nil || remotes[i] == nil {
			continue
		}
		for d, p := range m.Host.ports() {
			r, ok, err := newRail(i, m.Host, d, p, opt)
			if err != nil {
				unclear = append(unclear, fmt.Errorf("%s %s: %w", m.Name, portName(d, p), err))
			}
			if ok {
				out = append(out, r)
			}
		}
	}
	return out, errors.Join(unclear...)
}

// abreast puts the first port of each host together, then the second, and so on, as far as two hosts have one.
func abreast(all []rail) [][]rail {
	var out [][]rail
	n := map[int]int{} // ports of a host so far
	for _, r := range all {
		if n[r.host] == len(out) {
			out = append(out, nil)
		}
		out[n[r.host]] = append(out[n[r.host]], r)
		n[r.host]++
	}
	for len(out) > 0 && len(out[len(out)-1]) < 2 {
		out = out[:len(out)-1]
	}
	return out
}

func newRail(host int, h *Host, d *Device, p *Port, opt Options) (r rail, ok bool, err error) {
	if !p.active() || !h.uses(opt, d, p) {
		return rail{}, false, nil
	}
	sample := portSample(h, d, p, time.Time{}, opt)
	r = rail{host: host, device: d.Name, port: p.Number, lifespan: sample.Lifespan,
		spec: LoadSpec{Device: d.Name, Port: p.Number},
		end:  End{Host: h.Name, Device: sample.Port, Driver: d.Driver.Value, Priority: sample.Priority, LineMbps: sample.LineMbps, IB: sample.IB}}
	settings := h.Settings.orDefault()
	r.spec.ServiceLevel = max(settings.Internode.ServiceLevel, 0)
	if p.IsInfiniBand() {
		r.spec.PKey = settings.PKey
		return r, true, nil
	}
	g, err := h.gid(opt, d, p)
	if err != nil || !g.Addr.IsValid() {
		return rail{}, false, err
	}
	r.spec.Address = g.Addr.String()
	r.spec.TrafficClass = max(settings.Internode.TrafficClass, 0) // for a host that shows no class
	if c, err := h.class(opt, h.inUse(opt, d, p)); err == nil {
		r.spec.TrafficClass, r.spec.ServiceLevel, r.end.Priority = c.TrafficClass, c.ServiceLevel, c.Priority
	} else if opt.DSCP >= 0 { // the host does not show a class, and the operator knows it
		r.spec.TrafficClass = opt.DSCP<<2 | ectBit
		if opt.Priority > 0 {
			r.spec.ServiceLevel, r.end.Priority = opt.Priority, opt.Priority
		}
	}
	return r, true, nil
}

// gid is the entry of a port's table that objstore uses, chosen as the server does (shard/rdma): the address that is named with
// the device, else a node's own, else the only one, else the only one of IPv4. It is empty where the port has none.
func (h *Host) gid(opt Options, d *Device, p *Port) (GID, error) {
	var named []netip.Addr
	for _, name := range h.named(opt) {
		_, text, _ := strings.Cut(name, "@")
		if a, err := netip.ParseAddr(text); err == nil && d.is(p, name) {
			named = append(named, a.Unmap())
		}
	}
	var fit, v4 []GID
	var table []string
	for _, g := range p.GIDs {
		switch {
		case g.Type == gidRoCEv2 && slices.Contains(named, g.Addr):
			return g, nil
		case !g.Usable():
			continue
		case len(named) == 0 && h.Node != nil && g.Addr == h.Node.Internode:
			return g, nil
		case g.Addr.Is4():
			v4 = append(v4, g)
		}
		fit, table = append(fit, g), append(table, g.Addr.String())
	}
	switch {
	case len(fit) == 0:
		return GID{}, nil
	case len(named) > 0:
		return GID{}, fmt.Errorf("the port has the addresses %s: give one of them after the @ in the device's name", strings.Join(table, ", "))
	case len(fit) == 1:
		return fit[0], nil
	case len(v4) == 1:
		return v4[0], nil
	}
	return GID{}, fmt.Errorf("the port has the addresses %s: choose one for each host with --devices %s@ADDRESS,%s@ADDRESS", strings.Join(table, ", "), d.Name, d.Name)
}

// flow is a flow with its two ends at their hosts.
type flow struct {
	pair
	reader, source int // ids of ends
	seed           uint64
	err            error
}

// own runs one load of the test's own queue pairs.
func (a *active) own(kind string, rails []rail, pairs []pair) {
	p := &Phase{Layer: L6, Kind: kind}
	flows := make([]*flow, len(pairs))
	for i, x := range pairs {
		flows[i] = &flow{pair: x, seed: rand.Uint64()}
		p.Flows = append(p.Flows, Flow{From: rails[x.from].end.Host, To: rails[x.to].end.Host, Device: rails[x.from].end.Device, Into: rails[x.to].end.Device})
	}
	a.around(p, func() {
		for _, f := range flows {
			a.open(rails, f)
		}
		a.run(p, rails, flows)
		for _, f := range flows {
			a.close(rails, f)
		}
	})
	for i, f := range flows {
		if f.err != nil && p.Flows[i].Err == "" {
			p.Flows[i].Err = oerr.Message(f.err)
		}
	}
	p.finish()
}

// open makes and joins both ends of a flow. The one that reads is the receiver.
func (a *active) open(rails []rail, f *flow) {
	ctx, cancel := context.WithTimeout(a.ctx, setUpLimit)
	defer cancel()
	to, from := a.remotes[rails[f.to].host], a.remotes[rails[f.from].host]
	make := func(p Remote, spec LoadSpec, reads bool) (endBody, error) {
		spec.Bytes, spec.Chunk, spec.Seed, spec.Reads = flowMemory, a.opt.Chunk, f.seed, reads
		var b endBody
		return b, p.Call(ctx, opOpen, openBody{spec}, &b)
	}
	reader, err := make(to, rails[f.to].spec, true)
	if err == nil {
		f.reader = reader.End
		var source endBody
		if source, err = make(from, rails[f.from].spec, false); err == nil {
			f.source = source.End
			// The source answers before the reader asks.
			if err = from.Call(ctx, opConnect, endBody{End: source.End, Describe: reader.Describe}, nil); err == nil {
				err = to.Call(ctx, opConnect, endBody{End: reader.End, Describe: source.Describe}, nil)
			}
		}
	}
	f.err = err
}

// run lets every receiver pull from all its senders, all receivers at the same time.
func (a *active) run(p *Phase, rails []rail, flows []*flow) {
	ctx, cancel := context.WithTimeout(a.ctx, a.opt.Time+runOverhead)
	defer cancel()
	byHost := map[int][]int{} // flows by receiving host
	for i, f := range flows {
		if f.err == nil {
			h := rails[f.to].host
			byHost[h] = append(byHost[h], i)
		}
	}
	var all sync.WaitGroup
	for host, mine := range byHost {
		all.Go(func() {
			body := runBody{Time: a.opt.Time}
			for _, i := range mine {
				body.Ends = append(body.Ends, flows[i].reader)
			}
			a.load(ctx, host, opRun, body, p, mine)
		})
	}
	all.Wait()
}

// load sends a request to one host, and records its answer in the given flows of p.
func (a *active) load(ctx context.Context, host int, op string, body any, p *Phase, flows []int) {
	var results []LoadResult
	err := a.remotes[host].Call(ctx, op, body, &results)
	if err == nil && len(results) != len(flows) {
		err = fmt.Errorf("read %d results of %d flows", len(results), len(flows))
	}
	for n, i := range flows {
		if err != nil {
			p.Flows[i].Err = oerr.Message(err)
			continue
		}
		p.Flows[i].take(results[n])
	}
}

// close gives a flow's ends back. An agent that does not answer gives them back when the connection ends.
func (a *active) close(rails []rail, f *flow) {
	ctx, cancel := context.WithTimeout(a.ctx, setUpLimit)
	defer cancel()
	for _, x := range []struct {
		rail, end int
	}{{f.to, f.reader}, {f.from, f.source}} {
		if x.end != 0 {
			err := a.remotes[rails[x.rail].host].Call(ctx, opClose, endBody{End: x.end}, nil)
			if err != nil && f.err == nil {
				f.err = err
			}
		}
	}
}
