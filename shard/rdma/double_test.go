package rdma

import (
	"context"
	"errors"
	"net/netip"
	"reflect"
	"sync"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

// double is a fabric in memory: devices whose READs are copies between regions of this process, with the rules of real
// ones (states, keys, bounds, rights, one domain), real error completions, and faults on demand.
type double struct {
	mu      sync.Mutex
	devices map[string]*doubleDevice
	pairs   map[uint32]*doublePair
	regions map[verbs.RKey]*doubleRegion
	next    uint32
	fault   func(from, to string, n uint32) (verbs.Status, bool) // status, and whether to complete at all
	silent  time.Duration                                        // until a peer that is not there is noticed
	rtr     func(device string)                                  // before a queue pair is ready to receive; nil: nothing
}

func newDouble() *double {
	return &double{devices: map[string]*doubleDevice{}, pairs: map[uint32]*doublePair{}, regions: map[verbs.RKey]*doubleRegion{}, next: 100, silent: 20 * time.Millisecond}
}

// add makes a device with one address, which opens as often as it is asked to.
func (d *double) add(name, addr string, gid verbs.GID) *doubleDevice {
	dev := &doubleDevice{d: d, name: name, gid: gid, mtu: 5, active: true, events: make(chan verbs.AsyncEvent, 16)}
	d.devices[name] = dev
	return dev
}

func (d *double) setFault(f func(from, to string, n uint32) (verbs.Status, bool)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault = f
}

// only is the library of one node: it has one device.
func (d *double) only(names ...string) opener { return doubleLibrary{d, names} }

type doubleLibrary struct {
	d     *double
	names []string
}

func (l doubleLibrary) Devices() ([]verbs.DeviceInfo, error) {
	var out []verbs.DeviceInfo
	for _, n := range l.names {
		out = append(out, l.d.devices[n].Info())
	}
	return out, nil
}

func (l doubleLibrary) Open(name string) (device, error) {
	l.d.mu.Lock()
	defer l.d.mu.Unlock()
	dev := l.d.devices[name]
	if dev == nil {
		return nil, verbs.ErrNoDevice
	}
	dev.open = &doubleHandle{doubleDevice: dev, closed: make(chan struct{})}
	return dev.open, nil
}

type doubleDevice struct {
	d       *double
	name    string
	gid     verbs.GID
	mtu     verbs.MTU
	active  bool
	noGID   bool
	more    []verbs.GIDEntry // of its table, beside the first
	hard    bool             // not emulated: it has a traffic class
	iwarp   bool
	lid     uint16   // not 0: InfiniBand
	pkeys   []uint16 // InfiniBand
	grh     bool     // InfiniBand: the port requires a GRH
	refuses error    // of every registration
	events  chan verbs.AsyncEvent
	objects int           // of all handles
	open    *doubleHandle // the last
}

// doubleHandle is a device as it was opened once. What is made from it has to be gone before it is closed.
type doubleHandle struct {
	*doubleDevice
	closed chan struct{}
	made   int
	broken error // of everything that stops or destroys a queue pair
}

// breakDown has the open handle answer err to whatever is to stop or destroy its queue pairs; they go on as they are.
func (v *doubleDevice) breakDown(err error) *doubleHandle {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	v.open.broken = err
	return v.open
}

// mend ends that.
func (v *doubleHandle) mend() {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	v.broken = nil
}

// hangUp mends it, and destroys the queue pairs that nobody destroys any more.
func (v *doubleHandle) hangUp() {
	v.mend()
	v.d.mu.Lock()
	var left []*doublePair
	for _, q := range v.d.pairs {
		if q.p.v == v {
			left = append(left, q)
		}
	}
	v.d.mu.Unlock()
	for _, q := range left {
		_ = q.Close() // it is mended
	}
}

func (v *doubleHandle) isBroken() error {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	return v.broken
}

func (v *doubleDevice) Info() verbs.DeviceInfo {
	transport := verbs.TransportIB
	if v.iwarp {
		transport = verbs.TransportIWARP
	}
	return verbs.DeviceInfo{Name: v.name, Transport: transport, Driver: "double", Soft: !v.hard, NetDevs: []string{"eth0"}, NUMANode: -1}
}

func (v *doubleDevice) Limits() verbs.Limits {
	return verbs.Limits{MaxQP: 1 << 16, MaxQPWR: 1 << 14, MaxCQE: 1 << 16, MaxQPRdAtom: 16, MaxQPInitRdAtom: 16, Ports: 1, Vectors: 1}
}

func (v *doubleDevice) Port(int) (verbs.Port, error) {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	p := verbs.Port{Number: 1, LinkLayer: verbs.LinkEthernet, MaxMTU: 5, ActiveMTU: v.mtu, MaxMsg: 8 << 20, State: verbs.PortActive}
	if v.lid != 0 {
		p.LinkLayer, p.LID, p.GRHRequired = verbs.LinkInfiniBand, v.lid, v.grh
	}
	if !v.active {
		p.State = 1
	}
	return p, nil
}

func (v *doubleDevice) GIDs(int) ([]verbs.GIDEntry, error) {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	return v.tableLocked(), nil
}

func (v *doubleDevice) tableLocked() []verbs.GIDEntry {
	if v.noGID {
		return nil
	}
	if v.lid != 0 {
		return []verbs.GIDEntry{{GID: v.gid, Type: verbs.GIDTypeIB}}
	}
	return append([]verbs.GIDEntry{{Index: 3, GID: v.gid, Type: verbs.GIDTypeRoCEv2, NetDev: "eth0"}}, v.more...)
}

// gidLocked returns the GID at an index, or zero.
func (v *doubleDevice) gidLocked(index int) verbs.GID {
	for _, e := range v.tableLocked() {
		if e.Index == index {
			return e.GID
		}
	}
	return verbs.GID{}
}

func (v *doubleDevice) FindPKey(_ int, want uint16) (int, uint16, error) {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	return verbs.SearchPKeys(len(v.pkeys), want, func(i int) (uint16, error) { return v.pkeys[i], nil })
}

func (v *doubleDevice) FindGID(port int, g verbs.GID, _ verbs.GIDType) (verbs.GIDEntry, error) {
	es, _ := v.GIDs(port)
	for _, e := range es {
		if e.GID == g {
			return e, nil
		}
	}
	return verbs.GIDEntry{}, verbs.ErrNoGID
}

func (v *doubleHandle) NextEvent(ctx context.Context) (verbs.AsyncEvent, error) {
	select {
	case e := <-v.events:
		return e, nil
	case <-ctx.Done():
		return verbs.AsyncEvent{}, ctx.Err()
	case <-v.closed:
		return verbs.AsyncEvent{}, verbs.ErrClosed
	}
}

func (v *doubleHandle) AllocDomain() (domain, error) { return &doubleDomain{v}, v.count(1) }

func (v *doubleHandle) count(n int) error {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	v.made += n
	v.objects += n
	return nil
}

func (v *doubleHandle) CreateQueue(depth int) (queue, error) {
	return &doubleQueue{v: v, depth: depth, more: make(chan struct{}, 1)}, v.count(1)
}

func (v *doubleHandle) Close() error {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	if v.made != 0 {
		return verbs.ErrChildren
	}
	close(v.closed)
	return nil
}

type doubleDomain struct{ v *doubleHandle }

func (p *doubleDomain) Close() error { return p.v.count(-1) }

func (p *doubleDomain) Register(mem *verbs.Memory, offset, length int, a verbs.Access) (region, error) {
	d := p.v.d
	if p.v.refuses != nil {
		return nil, p.v.refuses
	}
	p.v.count(1)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next++
	b := mem.Bytes()[offset : offset+length]
	r := &doubleRegion{p: p, key: verbs.RKey(d.next), b: b, base: uint64(reflect.ValueOf(b).Pointer()), a: a}
	d.regions[r.key] = r
	return r, nil
}

type doubleRegion struct {
	adapter.Region // nothing else of it is called
	p              *doubleDomain
	key            verbs.RKey
	b              []byte
	base           uint64
	a              verbs.Access
}

func (r *doubleRegion) LKey() verbs.LKey    { return verbs.LKey(r.key) }
func (r *doubleRegion) RKey() verbs.RKey    { return r.key }
func (r *doubleRegion) Addr(off int) uint64 { return r.base + uint64(off) }
func (r *doubleRegion) Close() error {
	d := r.p.v.d
	d.mu.Lock()
	delete(d.regions, r.key)
	d.mu.Unlock()
	return r.p.v.count(-1)
}

// slice returns n bytes at addr, nil when they are not all in the region.
func (r *doubleRegion) slice(addr uint64, n uint32) []byte {
	if r == nil || addr < r.base || addr-r.base > uint64(len(r.b)) || uint64(len(r.b))-(addr-r.base) < uint64(n) {
		return nil
	}
	return r.b[addr-r.base : addr-r.base+uint64(n)]
}

type doubleQueue struct {
	v     *doubleHandle
	depth int
	mu    sync.Mutex
	cs    []verbs.Completion
	more  chan struct{}
}

func (q *doubleQueue) push(c verbs.Completion) {
	q.mu.Lock()
	if len(q.cs) >= q.depth {
		panic("the completion queue overran")
	}
	q.cs = append(q.cs, c)
	q.mu.Unlock()
	select {
	case q.more <- struct{}{}:
	default:
	}
}

func (q *doubleQueue) Poll(buf []verbs.Completion) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := copy(buf, q.cs)
	q.cs = q.cs[n:]
	return n, nil
}

func (q *doubleQueue) Wait(ctx context.Context, buf []verbs.Completion) (int, error) {
	for {
		if n, _ := q.Poll(buf); n > 0 {
			return n, nil
		}
		select {
		case <-q.more:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func (q *doubleQueue) Close() error { return q.v.count(-1) }

type doublePair struct {
	p      *doubleDomain
	num    uint32
	cq     *doubleQueue
	work   chan verbs.SendWR
	ended  chan struct{}
	mu     sync.Mutex
	state  verbs.State
	access verbs.Access
	rtr    verbs.RTRAttr
	pkey   int // index
	closed bool
}

func (p *doubleDomain) CreatePair(cq queue, sendWR int) (pair, error) {
	d := p.v.d
	p.v.count(1)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next++
	q := &doublePair{p: p, num: d.next, cq: cq.(*doubleQueue), work: make(chan verbs.SendWR, sendWR), ended: make(chan struct{})}
	d.pairs[q.num] = q
	go q.run()
	return q, nil
}

func (q *doublePair) Num() uint32 { return q.num }

func (q *doublePair) move(from []verbs.State, to verbs.State, f func()) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, s := range from {
		if q.state == s {
			q.state = to
			f()
			return nil
		}
	}
	return oerr.Errorf("double", oerr.InvalidArgument, "from state %s to %s", q.state, to)
}

func (q *doublePair) Init(a verbs.InitAttr) error {
	return q.move([]verbs.State{verbs.StateReset}, verbs.StateInit, func() { q.access, q.pkey = a.Access, a.PKeyIndex })
}

func (q *doublePair) RTR(a verbs.RTRAttr) error {
	q.p.v.d.mu.Lock()
	before, source := q.p.v.d.rtr, q.p.v.gidLocked(a.Path.GIDIndex)
	q.p.v.d.mu.Unlock()
	if source.IsZero() {
		return errors.New("wrong GID index")
	}
	if before != nil {
		before(q.p.v.name)
	}
	return q.move([]verbs.State{verbs.StateInit}, verbs.StateRTR, func() { q.rtr = a })
}

func (q *doublePair) RTS(a verbs.RTSAttr) error {
	if a.RetryCount == 7 {
		return errors.New("retries for ever")
	}
	return q.move([]verbs.State{verbs.StateRTR}, verbs.StateRTS, func() {})
}

func (q *doublePair) Fail() error {
	if err := q.p.v.isBroken(); err != nil {
		return err
	}
	q.fail()
	return nil
}

// fail is what the device does by itself.
func (q *doublePair) fail() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state = verbs.StateErr
}

func (q *doublePair) State() (verbs.State, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.state, nil
}

func (q *doublePair) Post(wrs ...verbs.SendWR) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.state != verbs.StateRTS && q.state != verbs.StateErr {
		return 0, errors.New("posted in " + q.state.String())
	}
	for i, w := range wrs {
		w.Local = append([]verbs.SGE(nil), w.Local...)
		select {
		case q.work <- w:
		default:
			return i, verbs.ErrQueueFull
		}
	}
	return len(wrs), nil
}

func (q *doublePair) Close() error {
	if err := q.p.v.isBroken(); err != nil {
		return err
	}
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return nil
	}
	q.closed, q.state = true, verbs.StateErr
	close(q.work)
	q.mu.Unlock()
	<-q.ended
	d := q.p.v.d
	d.mu.Lock()
	delete(d.pairs, q.num)
	d.mu.Unlock()
	return q.p.v.count(-1)
}

func (q *doublePair) get() (verbs.State, verbs.RTRAttr, verbs.Access) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.state, q.rtr, q.access
}

// reaches reports whether q's packets arrive at peer. Each IPv4 /24 is a network of its own, without routers.
func (q *doublePair) reaches(peer *doublePair) bool {
	_, out, _ := q.get()
	_, back, _ := peer.get()
	from, to, path := q.p.v, peer.p.v, out.Path
	from.d.mu.Lock()
	defer from.d.mu.Unlock()
	if !from.active || path.Global && path.DGID != to.gidLocked(back.Path.GIDIndex) {
		return false
	}
	if from.lid == 0 {
		return netip.PrefixFrom(from.gidLocked(path.GIDIndex).Addr(), 24).Contains(path.DGID.Addr())
	}
	return path.DLID == to.lid && (path.Global || !from.grh && !to.grh) && verbs.PKeysMatch(from.pkeys[q.pkey], to.pkeys[peer.pkey])
}

// run executes work in order, as a device does: after an error everything is flushed.
func (q *doublePair) run() {
	defer close(q.ended)
	for w := range q.work {
		st, drop := q.execute(w)
		if drop || w.Unsignaled && st == verbs.StatusSuccess {
			continue
		}
		c := verbs.Completion{ID: w.ID, Status: st, QPN: q.num, Op: verbs.CompletedRead}
		if st == verbs.StatusSuccess {
			c.Bytes = w.Local[0].Length
		} else {
			q.fail()
		}
		q.cq.push(c)
	}
}

func (q *doublePair) execute(w verbs.SendWR) (st verbs.Status, drop bool) {
	state, rtr, _ := q.get()
	if state == verbs.StateErr {
		return verbs.StatusFlushed, false
	}
	d := q.p.v.d
	d.mu.Lock()
	peer, fault, silent := d.pairs[rtr.DestQPN], d.fault, d.silent
	d.mu.Unlock()
	if fault != nil && peer != nil {
		if st, complete := fault(q.p.v.name, peer.p.v.name, w.Local[0].Length); !complete {
			for state != verbs.StateErr { // a device that never answers: only ERR ends it
				<-time.After(time.Millisecond)
				state, _, _ = q.get()
			}
			return verbs.StatusFlushed, false
		} else if st != verbs.StatusSuccess {
			return st, false
		}
	}
	if peer == nil {
		<-time.After(silent)
		return verbs.StatusRetryExceeded, false
	}
	pstate, prtr, access := peer.get()
	if (pstate != verbs.StateRTR && pstate != verbs.StateRTS) || prtr.DestQPN != q.num || !q.reaches(peer) || !peer.reaches(q) {
		<-time.After(silent)
		return verbs.StatusRetryExceeded, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if q.p.v.mtu < rtr.MTU || peer.p.v.mtu < rtr.MTU {
		return verbs.StatusRemoteInvalid, false
	}
	src, dst := d.regions[w.Remote.Key], d.regions[verbs.RKey(w.Local[0].Key)]
	from, to := src.slice(w.Remote.Addr, w.Local[0].Length), dst.slice(w.Local[0].Addr, w.Local[0].Length)
	switch {
	case to == nil || dst.p != q.p || dst.a&verbs.AccessLocalWrite == 0:
		return verbs.StatusLocalProtection, false
	case from == nil || src.p != peer.p || src.a&verbs.AccessRemoteRead == 0 || access&verbs.AccessRemoteRead == 0:
		peer.fail() // as a device does with a queue pair whose peer asked for what it may not have
		return verbs.StatusRemoteAccess, false
	}
	copy(to, from)
	return verbs.StatusSuccess, false
}
