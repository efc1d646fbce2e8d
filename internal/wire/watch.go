package wire

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// maxRelaysTried bounds the relays that one search asks. They are chosen at random, which spreads the load.
const maxRelaysTried = 2

// healProbeTimeout limits a direct probe of a relayed peer, during which the relay is not probed.
const healProbeTimeout = 2 * time.Second

// watcher keeps the path to one peer up to date. It belongs to one goroutine.
type watcher struct {
	ps          *Paths
	p           *path
	current     *probe    // on the path in use
	directSince time.Time // while relayed: the start of an unbroken run of direct answers
}

// watch probes one peer until ctx ends.
func (ps *Paths) watch(ctx context.Context, p *path) {
	w := &watcher{ps: ps, p: p, current: &probe{}}
	defer func() { w.current.close() }()
	for ctx.Err() == nil {
		began := time.Now()
		w.check(ctx)
		interval := ps.cfg.Interval
		if w.current.via == 0 {
			interval = max(interval, interval*time.Duration(len(ps.all()))/probesPerInterval)
		}
		retry.Wait(ctx, p.recheck, min(interval-time.Since(began), cadence.Align(interval)))
		if rest := ps.cfg.Interval/4 - time.Since(began); rest > 0 { // bounds the rate of rechecks
			retry.Pause(ctx, rest)
		}
	}
}

// check finds a working path and publishes it.
func (w *watcher) check(ctx context.Context) {
	if w.p.dropped.Swap(false) {
		w.current.close()
	}
	before := w.current.via
	found, whyNotDirect := w.search(ctx)
	w.current = found
	if found == nil {
		w.current = &probe{}
	}
	if before == 0 || w.current.via != before {
		w.directSince = time.Time{}
	} else {
		whyNotDirect = w.tryDirect(ctx)
	}
	to := Path{State: PathRelayed, Via: w.current.via}
	switch {
	case ctx.Err() != nil:
		return
	case found == nil:
		to.State = PathUnreachable
	case w.current.via == 0:
		to.State, whyNotDirect = PathDirect, nil
	}
	if whyNotDirect != nil {
		to.Why = oerr.Message(whyNotDirect)
	}
	w.ps.set(w.p, to)
}

// tryDirect probes the direct path while a relay works. It makes that probe the current one when the path
// has worked for two intervals, so a flapping link stays relayed.
func (w *watcher) tryDirect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, healProbeTimeout+w.ps.slack())
	defer cancel()
	direct := &probe{}
	if err := w.ps.ping(ctx, w.p, direct); err != nil {
		w.directSince = time.Time{}
		return err
	}
	if w.directSince.IsZero() {
		w.directSince = time.Now()
	}
	if time.Since(w.directSince) >= 2*w.ps.cfg.Interval {
		w.current, direct = direct, w.current
	}
	direct.close()
	return nil
}

// race is the concurrent pings of one search.
type race struct {
	ps      *Paths
	p       *path
	ctx     context.Context
	results chan raceResult
	running int
	redial  bool         // a new direct connection was tried
	relays  []ident.Node // asked on a new connection
}

type raceResult struct {
	probe *probe
	took  time.Duration
	err   error
}

func (r *race) start(pr *probe) {
	r.running++
	r.redial = r.redial || (pr.via == 0 && pr.conn == nil)
	go func() {
		began := time.Now()
		err := r.ps.ping(r.ctx, r.p, pr)
		r.results <- raceResult{pr, time.Since(began), err}
	}()
}

// widen tries the paths that have not been tried yet.
func (r *race) widen() {
	if r.ctx.Err() != nil {
		return
	}
	if !r.redial {
		r.start(&probe{})
	}
	relays := r.ps.relaysTo(r.p.node)
	rand.Shuffle(len(relays), func(i, j int) { relays[i], relays[j] = relays[j], relays[i] })
	for _, via := range relays {
		if len(r.relays) < maxRelaysTried && !slices.Contains(r.relays, via) {
			r.relays = append(r.relays, via)
			r.start(&probe{via: via})
		}
	}
}

// slack is added to every time limit of a probe. It is four times the median of the peers' latest answer
// times, and at most four intervals.
//
// A late probe opens up to three TLS connections. On an overloaded node all probes are late, and those
// handshakes would add to the load until none completes. A broken link delays only its own probes, so it
// does not move the median and is found as fast as ever. Lifeguard (Dadgar et al., 2018) uses the same idea.
func (ps *Paths) slack() time.Duration {
	var times []time.Duration
	for _, p := range ps.all() {
		if took := p.answerTime.Load(); took > 0 {
			times = append(times, time.Duration(took))
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return 4 * min(times[(len(times)-1)/2], ps.cfg.Interval)
}

// search returns a probe that the peer answered, or nil, and closes all others.
//
// Usually the current probe answers. If it fails or is late, a new direct connection and some relays are
// tried as well. The current and the direct path win at once. Another relay wins only if they are still
// silent a while after its answer, which proves that the peer is running and the fault is in the link.
func (w *watcher) search(ctx context.Context) (found *probe, whyNotDirect error) {
	began, late := time.Now(), w.ps.cfg.Interval/2
	end := began.Add(late + max(w.ps.cfg.DialTimeout, DefaultTLSTimeout))
	ctx, cancel := context.WithCancel(ctx)
	r := &race{ps: w.ps, p: w.p, ctx: ctx, results: make(chan raceResult)}
	defer func() {
		cancel()
		for ; r.running > 0; r.running-- {
			(<-r.results).probe.close()
		}
	}()
	whyNotDirect = oerr.Errorf("wire.probe", oerr.Unavailable, "no answer")
	tick := time.NewTicker(late / 4)
	defer tick.Stop()
	for r.start(w.current); r.running > 0; {
		select {
		case <-tick.C:
			switch now := time.Now().Add(-w.ps.slack()); {
			case now.After(end):
				return found, whyNotDirect
			case found == nil && now.Sub(began) >= late:
				r.widen()
			}
		case res := <-r.results:
			r.running--
			switch via := res.probe.via; {
			case res.err != nil:
				if via == 0 {
					whyNotDirect = res.err
				}
				if found == nil {
					r.widen()
				}
			case via == 0 || res.probe == w.current:
				found.close()
				return res.probe, whyNotDirect
			case found == nil:
				// The peer may have started only now, so the direct path gets a new try and its full time.
				found, end = res.probe, time.Now().Add(max(late, 2*res.took))
				r.start(&probe{})
			default:
				res.probe.close()
			}
		}
	}
	return found, whyNotDirect
}
