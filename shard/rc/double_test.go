package rc

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"testing"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/dc"
)

const (
	clientBase = uint64(1) << 40 // address of the client's memory
	clientKey  = verbs.RKey(77)
	buffersKey = verbs.LKey(1)
	nodeQPN    = 100
)

// fakeAdapter is a device in memory, with one port, and the memory of one client behind it.
type fakeAdapter struct {
	staging *dc.Staging
	buffers *verbs.Memory // the only other memory that it can register
	client  []byte
	events  chan verbs.AsyncEvent

	mu struct {
		sync.Mutex
		port   verbs.Port
		gids   []verbs.GIDEntry
		opened int
		pairs  []*fakePair
		rtr    chan struct{} // RTR waits for it; nil: at once
		broken error         // of opening
	}
}

func newAdapter(t *testing.T) *fakeAdapter {
	t.Helper()
	s, err := dc.NewStaging(8 << 20)
	if err != nil {
		t.Fatal(err)
	}
	a := &fakeAdapter{staging: s, client: make([]byte, 8<<20), events: make(chan verbs.AsyncEvent, 8)}
	a.mu.port = verbs.Port{Number: 1, State: verbs.PortActive, LinkLayer: verbs.LinkEthernet, ActiveMTU: 5, MaxMsg: 8 << 20}
	a.mu.gids = []verbs.GIDEntry{{Index: 1, GID: verbs.GIDFromAddr(netip.MustParseAddr("fd00::1")), Type: verbs.GIDTypeRoCEv2},
		{Index: 2, GID: verbs.GIDFromAddr(netip.MustParseAddr("10.0.0.1")), Type: verbs.GIDTypeRoCEv2},
		{Index: 3, GID: verbs.GIDFromAddr(netip.MustParseAddr("10.0.0.9")), Type: verbs.GIDTypeRoCEv1}}
	return a
}

// change changes the port, and says so.
func (a *fakeAdapter) change(f func(p *verbs.Port)) {
	a.mu.Lock()
	f(&a.mu.port)
	a.mu.Unlock()
	a.events <- verbs.AsyncEvent{Type: verbs.EventPortError, Port: 1}
}

func (a *fakeAdapter) pair(i int) *fakePair {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.pairs[i]
}

func (a *fakeAdapter) Devices() ([]verbs.DeviceInfo, error) { return []verbs.DeviceInfo{a.Info()}, nil }

func (a *fakeAdapter) Open(name string) (device, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if name != "fake0" {
		return nil, verbs.ErrNoDevice
	}
	if a.mu.broken != nil {
		return nil, a.mu.broken
	}
	a.mu.opened++
	return a, nil
}

func (a *fakeAdapter) Info() verbs.DeviceInfo {
	return verbs.DeviceInfo{Name: "fake0", Transport: verbs.TransportIB}
}

func (a *fakeAdapter) Limits() verbs.Limits {
	return verbs.Limits{Ports: 1, MaxQPInitRdAtom: 8, MaxQP: 600, MaxCQ: 400}
}

func (a *fakeAdapter) Port(int) (verbs.Port, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.port, nil
}

func (a *fakeAdapter) GIDs(int) ([]verbs.GIDEntry, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.gids, nil
}

func (a *fakeAdapter) FindGID(_ int, gid verbs.GID, kind verbs.GIDType) (verbs.GIDEntry, error) {
	table, _ := a.GIDs(1)
	for _, e := range table {
		if e.GID == gid && e.Type == kind {
			return e, nil
		}
	}
	return verbs.GIDEntry{}, verbs.ErrNoGID
}

func (a *fakeAdapter) FindPKey(int, uint16) (int, uint16, error) { return 0, 0xffff, nil }

func (a *fakeAdapter) NextEvent(ctx context.Context) (verbs.AsyncEvent, error) {
	select {
	case e := <-a.events:
		return e, nil
	case <-ctx.Done():
		return verbs.AsyncEvent{}, ctx.Err()
	}
}

func (a *fakeAdapter) CreateQueue(depth int) (queue, error) {
	return &fakeQueue{done: make(chan verbs.Completion, 2*depth)}, nil
}
func (a *fakeAdapter) AllocDomain() (domain, error) { return fakeDomain{a}, nil }

func (a *fakeAdapter) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.opened--
	return nil
}

type fakeDomain struct{ a *fakeAdapter }

func (d fakeDomain) Register(mem *verbs.Memory, offset, length int, access verbs.Access) (region, error) {
	if access&(verbs.AccessRemoteRead|verbs.AccessRemoteWrite) != 0 || offset != 0 || length != mem.Len() {
		return nil, errors.New("a client would have a right to the staging memory")
	}
	switch mem {
	case d.a.staging.Memory():
		return fakeRegion{length: length}, nil
	case d.a.buffers:
		return fakeRegion{length: length, key: buffersKey}, nil
	}
	return nil, errors.New("cannot allocate memory")
}

func (d fakeDomain) CreatePair(cq queue, depth int) (pair, error) {
	d.a.mu.Lock()
	defer d.a.mu.Unlock()
	p := &fakePair{a: d.a, depth: depth, cq: cq.(*fakeQueue), num: nodeQPN + uint32(len(d.a.mu.pairs))}
	d.a.mu.pairs = append(d.a.mu.pairs, p)
	return p, nil
}

func (fakeDomain) Close() error { return nil }

// fakeRegion names staging memory by its offset.
type fakeRegion struct {
	adapter.Region // nothing else of it is called
	length         int
	key            verbs.LKey
}

func (r fakeRegion) SGE(offset, length int) (verbs.SGE, error) {
	if offset < 0 || length < 0 || offset+length > r.length {
		return verbs.SGE{}, errors.New("outside the region")
	}
	return verbs.SGE{Addr: uint64(offset), Length: uint32(length), Key: r.key}, nil
}

func (fakeRegion) Close() error { return nil }

type fakeQueue struct {
	adapter.Queue // nothing else of it is called
	done          chan verbs.Completion
}

func (q *fakeQueue) Wait(ctx context.Context, buf []verbs.Completion) (int, error) {
	select {
	case buf[0] = <-q.done:
		return 1, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (q *fakeQueue) Close() error { return nil }

// fakePair executes work requests when they are posted, unless it holds them back.
type fakePair struct {
	adapter.Pair // nothing else of it is called
	a            *fakeAdapter
	cq           *fakeQueue
	num          uint32
	depth        int

	mu struct {
		sync.Mutex
		init   verbs.InitAttr
		rtr    verbs.RTRAttr
		rts    verbs.RTSAttr
		posted []verbs.SendWR
		held   []verbs.SendWR
		hold   bool  // what is posted does not complete
		lost   bool  // nor is it flushed
		failed bool  // in ERR
		closed int   // calls
		free   int64 // bytes of staging memory at the first of them
		stuck  error // of Close
	}
}

// set changes how the pair behaves.
func (p *fakePair) set(f func(p *fakePair)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(p)
}

func (p *fakePair) Num() uint32 { return p.num }

func (p *fakePair) Init(a verbs.InitAttr) error {
	p.mu.init = a
	return nil
}

func (p *fakePair) RTR(a verbs.RTRAttr) error {
	p.mu.rtr = a
	p.a.mu.Lock()
	wait := p.a.mu.rtr
	p.a.mu.Unlock()
	if wait != nil {
		<-wait
	}
	return nil
}

func (p *fakePair) RTS(a verbs.RTSAttr) error {
	p.mu.rts = a
	return nil
}

func (p *fakePair) Fail() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.failed = true
	if !p.mu.lost {
		for _, wr := range p.mu.held {
			p.cq.done <- verbs.Completion{ID: wr.ID, Status: verbs.StatusFlushed, QPN: p.num}
		}
		p.mu.held = nil
	}
	return nil
}

func (p *fakePair) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed++; p.mu.closed == 1 {
		_, p.mu.free = p.a.staging.Bytes()
	}
	return p.mu.stuck
}

func (p *fakePair) Post(wrs ...verbs.SendWR) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(wrs) > p.depth {
		return 0, errors.New("the send queue is full")
	}
	for _, wr := range wrs {
		p.mu.posted = append(p.mu.posted, wr)
		switch {
		case p.mu.failed:
			p.cq.done <- verbs.Completion{ID: wr.ID, Status: verbs.StatusFlushed, QPN: p.num}
		case p.mu.hold:
			p.mu.held = append(p.mu.held, wr)
		default:
			if c := p.execute(wr); !wr.Unsignaled || c.Err() != nil {
				p.cq.done <- c
			}
		}
	}
	return len(wrs), nil
}

// execute does what the client's adapter would.
func (p *fakePair) execute(wr verbs.SendWR) verbs.Completion {
	at, n := wr.Remote.Addr-clientBase, uint64(wr.Local[0].Length)
	if wr.Remote.Key != clientKey || wr.Remote.Addr < clientBase || at+n > uint64(len(p.a.client)) {
		return verbs.Completion{ID: wr.ID, Status: verbs.StatusRemoteAccess, QPN: p.num}
	}
	mem := p.a.staging.Memory()
	if wr.Local[0].Key == buffersKey {
		mem = p.a.buffers
	}
	here := mem.Bytes()[wr.Local[0].Addr:][:n]
	if wr.Op == verbs.OpRead {
		copy(here, p.a.client[at:at+n])
	} else {
		copy(p.a.client[at:at+n], here)
	}
	return verbs.Completion{ID: wr.ID, QPN: p.num}
}
