package fabric

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const (
	// DefaultChunk is the size of one READ of the active tests, in bytes: that of objstore's shard transport.
	DefaultChunk = 256 << 10
	// MaxHosts is how many hosts one run takes.
	MaxHosts = 512

	settleTime  = 2 * time.Second  // after a phase: counters are cached, and the last pauses end
	maxSettle   = 30 * time.Second // the longest that is waited for caches: counters that are cached for longer are not measured
	setUpLimit  = time.Minute      // to open and connect the ends of a phase
	runOverhead = 30 * time.Second
)

// ActiveOptions say how the fabric is loaded.
type ActiveOptions struct {
	Options
	Time     time.Duration     // of each phase
	Settle   time.Duration     // after a phase, before counters are read; 0 is settleTime; never less than adapters cache them, up to maxSettle
	Chunk    int               // bytes of one READ, a power of two up to flowMemory
	Progress func(text string) // may be nil
}

// Validate returns every problem at once, as InvalidArgument, before anything is asked of a host.
func (o ActiveOptions) Validate() error {
	var p []error
	if o.Chunk < minChunk || o.Chunk > flowMemory || flowMemory%o.Chunk != 0 {
		p = append(p, fmt.Errorf("read a chunk of %d bytes, expected a power of two from %d to %d", o.Chunk, minChunk, flowMemory))
	}
	if o.Time <= 0 || o.Time > MaxPhase {
		p = append(p, fmt.Errorf("read a phase of %s, expected more than 0 and at most %s", o.Time, MaxPhase))
	}
	if err := errors.Join(p...); err != nil {
		return oerr.E("fabric.Active", oerr.InvalidArgument, err)
	}
	return nil
}

// Bounds of ActiveOptions.Chunk, in bytes.
const (
	MinChunk = minChunk
	MaxChunk = flowMemory
)

// Active loads the fabric between all hosts that answered, with own queue pairs for each rail (L6), and where they are
// running nodes with RDMA on through objstore's transport too (L7): one to one around the ring of hosts, all to each
// receiver, all to all. Errors are about the tests themselves; what goes wrong on the fabric is in the phases.
func Active(ctx context.Context, members []Member, remotes []Remote, opt ActiveOptions) ([]*Phase, error) {
	const op = "fabric.Active"
	if err := opt.Validate(); err != nil {
		return nil, oerr.Wrap(op, err)
	}
	if opt.Settle <= 0 {
		opt.Settle = settleTime
	}
	if opt.Progress == nil {
		opt.Progress = func(string) {}
	}
	all, err := rails(members, remotes, opt.Options)
	if err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	byRail := abreast(all)
	if len(byRail) == 0 {
		return nil, oerr.Errorf(op, oerr.Unavailable, "fewer than two hosts have an active port with a usable address: first fix the findings of pfc-check host")
	}
	a := &active{ctx: ctx, remotes: remotes, opt: opt, all: all}
	for _, r := range all {
		if !r.stale() {
			a.opt.Settle = max(a.opt.Settle, time.Duration(r.lifespan)*time.Millisecond)
		}
	}
	for _, r := range byRail {
		a.pattern(L6, len(r), func(kind string, pairs []pair) { a.own(kind, r, pairs) })
	}
	a.transport(members)
	if err := ctx.Err(); err != nil {
		return nil, oerr.E(op, oerr.Canceled, context.Cause(ctx))
	}
	return a.out, nil
}

// pair is a flow between two of a list.
type pair struct{ from, to int }

// active runs phases one after another.
type active struct {
	ctx     context.Context
	remotes []Remote
	opt     ActiveOptions
	all     []rail // every port that takes part: all are looked at in every phase
	out     []*Phase
}

// pattern runs the phases of one layer over n hosts: one to one, all to each, all to all.
func (a *active) pattern(layer string, n int, load func(kind string, pairs []pair)) {
	for i := range n {
		load(OneToOne, []pair{{i, (i + 1) % n}})
	}
	if n < 3 {
		a.out = append(a.out, &Phase{Layer: layer, Kind: Incast}) // nothing can be sent: INCONCLUSIVE
	}
	var every []pair
	for to := range n {
		var senders []pair
		for from := range n {
			if from != to {
				senders = append(senders, pair{from, to})
			}
		}
		if every = append(every, senders...); n >= 3 {
			load(Incast, senders)
		}
	}
	load(AllToAll, every)
}

// around runs one load with samples of every port before and after. The load fills in the flows.
func (a *active) around(p *Phase, load func()) {
	if a.ctx.Err() != nil {
		return
	}
	a.out = append(a.out, p)
	for _, r := range a.all {
		p.Ends = append(p.Ends, r.end)
	}
	a.opt.Progress(printable(fmt.Sprintf("%s %s for %s", p.Layer, p.name(), a.opt.Time), maxTold))
	a.sample(p, true)
	load()
	retry.Pause(a.ctx, a.opt.Settle)
	a.sample(p, false)
}

// sample takes the counters of all ports. What a host does not answer stays not measured.
func (a *active) sample(p *Phase, before bool) {
	ctx, cancel := context.WithTimeout(a.ctx, setUpLimit)
	defer cancel()
	byHost := map[int][]int{} // into p.Ends, which is a.all in the same order
	for i, r := range a.all {
		byHost[r.host] = append(byHost[r.host], i)
	}
	var all sync.WaitGroup
	slots := make(chan struct{}, maxAsked)
	for host, ends := range byHost {
		all.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			samples, err := askSamples(ctx, a.remotes[host])
			for _, i := range ends {
				e := &p.Ends[i]
				s := Sample{HW: Reading[map[string]uint64]{State: Failed, Why: oerr.Message(err)}}
				at := slices.IndexFunc(samples, func(x PortSample) bool { return x.Port == e.Device })
				switch {
				case err == nil && at >= 0:
					s = samples[at].Sample
				case err == nil:
					s.HW.State, s.HW.Why = Absent, "the device is gone"
				}
				if r := a.all[i]; s.HW.OK() && r.stale() {
					s.HW = failed[map[string]uint64]("the adapter caches its counters for %d ms, longer than the %s that the test waits: lower hw_counters/lifespan", r.lifespan, maxSettle)
				}
				if before {
					e.Before = s
				} else {
					e.After = s
				}
			}
		})
	}
	all.Wait()
}
