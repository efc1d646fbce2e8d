package hwcheck

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/dc"
)

const (
	loopBytes = 16 << 10 // several packets at every MTU
	loopPSN   = 1 << 16
)

// responder describes the end of a loopback request that a firmware case makes wrong.
type responder struct {
	verbs.DCTConfig
	psn      uint32 // that it expects
	closed   bool
	staleKey bool
}

// firmwareCase is one request from a port to itself, with the outcome that the emulated device
// gives it (internal/verbs/double/README.md).
//
// A node reports only a failure's cause, and remembers each request that got no answer. Between
// two of its own queue pairs, the check sees the exact status and burdens no node.
type firmwareCase struct {
	name    string
	op      verbs.Opcode
	status  verbs.Status
	partial bool // some bytes may arrive before the failure
	spoil   func(*responder) error
}

func firmwareCases(k link) []firmwareCase {
	set := func(change func(*responder)) func(*responder) error {
		return func(r *responder) error {
			change(r)
			return nil
		}
	}
	lowerMTU := func(r *responder) (err error) {
		r.MTU, err = smallerMTU(r.MTU)
		return err
	}
	const silent, invalid, write = verbs.StatusRetryExceeded, verbs.StatusRemoteInvalid, verbs.OpWrite
	identity := firmwareCase{"wrong PSN", write, silent, false, set(func(r *responder) { r.psn /= 2 })}
	unequal := firmwareCase{"WRITE with unequal MTUs", write, invalid, true, lowerMTU}
	if k.dc {
		identity = firmwareCase{"wrong DC key", write, silent, false, set(func(r *responder) { r.Key++ })}
		unequal.status = verbs.StatusSuccess
		unequal.partial = false
	}
	network := firmwareCase{"wrong P_Key", write, silent, false, k.otherPartition}
	if k.ethernet() {
		network = firmwareCase{"wrong RoCE version", write, silent, false, k.otherVersion}
	}
	read := firmwareCase{"READ with unequal MTUs", verbs.OpRead, invalid, true, lowerMTU}
	if k.Info.Soft {
		read.spoil = func(*responder) error { return skipf("Soft-RoCE never completes such a READ") }
	}
	return []firmwareCase{
		identity,
		network,
		{"wrong target", write, silent, false, set(func(r *responder) { r.closed = true })},
		{"no access right", write, invalid, false, set(func(r *responder) { r.Access &^= verbs.AccessRemoteWrite })},
		{"stale key", write, verbs.StatusRemoteAccess, false, set(func(r *responder) { r.staleKey = true })},
		unequal,
		read,
	}
}

func (p *port) otherVersion(r *responder) error {
	v1, err := p.dev.FindGID(p.Name.Number, p.gid.GID, verbs.GIDTypeRoCEv1)
	if err != nil {
		return skipf("the port has no RoCE v1 address")
	}
	r.Path.GIDIndex = v1.Index
	return nil
}

func (p *port) otherPartition(r *responder) error {
	own, err := p.dev.PKey(p.Name.Number, p.pkey)
	if err != nil {
		return err
	}
	for i := range p.Attr.PKeys {
		if key, err := p.dev.PKey(p.Name.Number, i); err == nil && key&^verbs.PKeyFull != 0 && (key^own)&^verbs.PKeyFull != 0 {
			r.PKey = i
			return nil
		}
	}
	return skipf("the port is in only one partition")
}

func (f firmwareCase) expected() string {
	if f.partial {
		return f.status.String()
	}
	return f.status.String() + ", and no byte arrives"
}

// checkFirmware runs all cases at once, so that their timeouts overlap.
func (c *check) checkFirmware(ctx context.Context, k link) {
	if ctx.Err() != nil {
		return
	}
	all := k.row("firmware", "")
	c.opts.Progress("Checking " + all.Title() + ".")
	var s scope
	cases := firmwareCases(k)
	loops := make([]*loop, len(cases))
	saw := make([]string, len(cases))
	errs := make([]error, len(cases))
	broken := c.proveLoopback(ctx, &s, k)
	for i, f := range cases { // all exist before one is closed, so that none inherits its number
		errs[i] = broken
		if broken == nil {
			loops[i], errs[i] = c.newLoop(&s, k, f)
		}
	}
	var running sync.WaitGroup
	for i, f := range cases {
		if errs[i] == nil {
			running.Go(func() { saw[i], errs[i] = f.judge(ctx, loops[i]) })
		}
	}
	running.Wait()
	for i, f := range cases {
		c.add(k.row("firmware: "+f.name, f.expected()), saw[i], errs[i])
	}
	if err := s.close(); err != nil {
		c.add(all, "", err)
	}
}

// proveLoopback makes a request without a fault. Otherwise silence would prove nothing.
func (c *check) proveLoopback(ctx context.Context, s *scope, k link) error {
	l, err := c.newLoop(s, k, firmwareCase{op: verbs.OpRead, spoil: func(*responder) error { return nil }})
	if err != nil {
		return err
	}
	status, err := l.run(ctx)
	if err == nil && (status != verbs.StatusSuccess || arrived(l.to) != loopBytes) {
		return fmt.Errorf("not tried, because the port cannot send to itself: %s, and %d bytes arrived", status.String(), arrived(l.to))
	}
	return err
}

func (f firmwareCase) judge(ctx context.Context, l *loop) (string, error) {
	began := time.Now()
	status, err := l.run(ctx)
	if err != nil {
		return "", err
	}
	n := arrived(l.to)
	saw := fmt.Sprintf("%s after %s, and %d of %d bytes arrived", status.String(), rounded(time.Since(began)), n, loopBytes)
	if status != f.status || (n > 0 && !f.partial) {
		return "", mismatchf("%s", saw)
	}
	return saw, nil
}

// loop is a loopback request that is ready to be posted.
type loop struct {
	cq     *verbs.CQ
	post   func() error
	to     []byte
	doomed []io.Closer // closed just before the post
}

func (l *loop) run(ctx context.Context) (verbs.Status, error) {
	for _, handle := range l.doomed {
		if err := handle.Close(); err != nil {
			return 0, err
		}
	}
	if err := l.post(); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var done [1]verbs.Completion
	if _, err := l.cq.Wait(ctx, done[:]); err != nil {
		return 0, mismatchf("no completion within %s: %w", requestTimeout, err)
	}
	return done[0].Status, nil
}

func (c *check) newLoop(s *scope, k link, f firmwareCase) (*loop, error) {
	r := responder{psn: loopPSN}
	r.DCTConfig = verbs.DCTConfig{Access: fullAccess, Key: c.opts.Client.DCKey, Path: k.path(), PKey: k.pkey, MTU: k.Attr.ActiveMTU}
	if err := f.spoil(&r); err != nil {
		return nil, err
	}
	local, err := k.newRegion(s, loopBytes)
	if err != nil {
		return nil, err
	}
	remote, err := k.newRegion(s, loopBytes)
	if err != nil {
		return nil, err
	}
	from, to := local, remote
	if f.op == verbs.OpRead {
		from, to = remote, local
	}
	copy(from.bytes, contents(loopBytes))
	l := &loop{to: to.bytes}
	if l.cq, err = k.newCQ(s); err != nil {
		return nil, err
	}
	if r.CQ, err = k.newCQ(s); err != nil {
		return nil, err
	}
	wr := verbs.DCWR{Op: f.op, Key: c.opts.Client.DCKey, Remote: verbs.Remote{Addr: remote.mr.Addr(0), Key: remote.mr.RKey()}}
	if wr.Local, err = local.mr.SGE(0, loopBytes); err != nil {
		return nil, err
	}
	connect := l.connectRC
	if k.dc {
		connect = l.connectDC
	}
	end, err := connect(s, k.port, r, wr)
	if r.closed {
		l.doomed = append(l.doomed, end)
	}
	if r.staleKey {
		l.doomed = append(l.doomed, remote.mr)
	}
	return l, err
}

// connectDC sets l.post, and returns the responder.
func (l *loop) connectDC(s *scope, p *port, r responder, wr verbs.DCWR) (io.Closer, error) {
	dct, err := p.newDCT(s, r.DCTConfig)
	if err != nil {
		return nil, err
	}
	wr.Target = dct.Num()
	path := p.path()
	if wr.AH, err = p.direct.CreateAH(p.pd, path); err != nil {
		return nil, err
	}
	s.add(wr.AH)
	dci, err := p.direct.CreateDCI(p.pd, verbs.DCIConfig{CQ: l.cq, SendWR: 1, SendSGE: 1})
	if err != nil {
		return nil, err
	}
	s.add(dci)
	l.post = func() error { return dci.Post(wr) }
	return dct, dci.Start(verbs.DCIAttr{Port: path.Port, PKeyIndex: p.pkey, GIDIndex: path.GIDIndex, Global: path.Global,
		TrafficClass: path.TrafficClass, SL: path.SL, MTU: p.Attr.ActiveMTU, Timeout: dc.DefaultTimeout,
		RetryCount: dc.DefaultRetry, RNRRetry: dc.DefaultRetry, MaxRdAtomic: maxReads})
}

// connectRC is connectDC with two RC queue pairs.
func (l *loop) connectRC(s *scope, p *port, r responder, wr verbs.DCWR) (io.Closer, error) {
	far, err := p.newQP(s, r.CQ, r.PKey, r.Access&remoteAccess)
	if err != nil {
		return nil, err
	}
	near, err := p.newQP(s, l.cq, p.pkey, 0)
	if err != nil {
		return nil, err
	}
	l.post = func() error {
		_, err := near.Post(verbs.SendWR{Op: wr.Op, Local: []verbs.SGE{wr.Local}, Remote: wr.Remote})
		return err
	}
	if err := startQP(far, verbs.RTRAttr{Path: r.Path, MTU: r.MTU, DestQPN: near.Num(), RecvPSN: r.psn}, loopPSN); err != nil {
		return nil, err
	}
	return far, startQP(near, verbs.RTRAttr{Path: p.path(), MTU: p.Attr.ActiveMTU, DestQPN: far.Num(), RecvPSN: loopPSN}, loopPSN)
}
