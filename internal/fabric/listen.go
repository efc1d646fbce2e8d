package fabric

import (
	"context"
	"errors"
	"sync"
	"time"
)

// MaxListen is the longest time that hosts listen for their switch.
const MaxListen = 5 * time.Minute

const (
	maxListeners = 16               // interfaces listened on at the same time
	lldpWait     = 35 * time.Second // switches send every 30 s
)

// listen waits for a frame of the switch on each physical Ethernet interface, all at the same time, until each
// has one, the time is over, or ctx ends.
func (s System) listen(ctx context.Context, h *Host) {
	wait := s.LLDPWait
	if wait <= 0 {
		wait = lldpWait
	}
	wait = min(wait, MaxListen)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	slots := make(chan struct{}, maxListeners)
	var all sync.WaitGroup
	byName := map[string][]*Netdev{}
	for _, p := range h.ports() {
		for _, n := range p.Netdev {
			for _, phys := range n.Physical() {
				if !p.IsInfiniBand() {
					byName[phys.Name] = append(byName[phys.Name], phys)
				}
			}
		}
	}
	for name, same := range byName {
		all.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			r := s.neighbour(ctx, name)
			for _, n := range same {
				n.Switch = r
			}
		})
	}
	all.Wait()
}

func (s System) neighbour(ctx context.Context, name string) Reading[Neighbour] {
	frame, err := s.LLDP.Frame(ctx, name)
	if err != nil {
		r := missing[Neighbour]("LLDP on "+name, err)
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			r = Reading[Neighbour]{State: Absent, Why: "LLDP on " + name + ": no frame arrived from the switch in the listening time"}
		}
		return r
	}
	n, err := ParseLLDP(frame)
	if err != nil {
		return missing[Neighbour]("LLDP on "+name, err)
	}
	return measured(n)
}
