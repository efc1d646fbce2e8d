package load

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"

	"objstore/internal/fabric"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

const (
	maxMemory   = 64 << 20 // bytes of one end
	queuePairs  = 2        // of one flow
	perQueue    = 8        // READs outstanding of one queue pair
	ackTimeout  = 16       // 4.096 µs × 2^16 = 268 ms: longer than PFC watchdogs pause
	softQueue   = 1        // the same of an emulated device, whose answers are as slow as its processor:
	softTimeout = 20       // a timer that ends too early would look like loss (4.3 s)
	retryCount  = 6        // 7 would be for ever on rxe
	minRNRTimer = 12
	maxRdAtomic = 16
	psnMask     = 1<<24 - 1
)

// end is one end of a flow.
type end struct {
	spec fabric.LoadSpec
	dev  *verbs.Device
	pd   *verbs.PD
	cq   *verbs.CQ
	mem  *verbs.Memory
	mr   *verbs.MR
	qps  []*verbs.QP
	self description
	peer description

	stop   context.CancelFunc // of the goroutine that takes asynchronous events
	events sync.WaitGroup
	closed sync.Once
	err    error // of the close
}

// description is what one end tells the other, as JSON.
type description struct {
	GID      string   `json:"gid"`
	LID      uint16   `json:"lid"`
	InfBand  bool     `json:"infiniband"`
	GRH      bool     `json:"grh,omitempty"`  // the port requires a global route header
	PKey     uint16   `json:"pkey,omitempty"` // 0 from older versions
	MTU      uint8    `json:"mtu"`
	RdAtomic int      `json:"rd_atomic"`
	QPN      []uint32 `json:"qpn"`
	PSN      []uint32 `json:"psn"`
	Addr     uint64   `json:"addr"`
	RKey     uint32   `json:"rkey"`
	Bytes    int      `json:"bytes"`
}

func (e *end) open(ctx context.Context, lib *verbs.Library) (err error) {
	if e.dev, err = lib.Open(e.spec.Device); err != nil {
		return err
	}
	e.watch(ctx)
	if e.pd, err = e.dev.AllocPD(); err != nil {
		return err
	}
	if e.mem, err = verbs.NewMemory(verbs.MemoryConfig{Size: e.spec.Bytes, NUMANode: e.dev.Info().NUMANode}); err != nil {
		return err
	}
	access := verbs.AccessLocalWrite | verbs.AccessRelaxedOrdering
	if !e.spec.Reads {
		access = verbs.AccessRemoteRead
		fill(e.mem.Bytes()[:e.spec.Bytes], e.spec.Seed)
	}
	if e.mr, err = e.pd.Register(e.mem, 0, e.spec.Bytes, access); err != nil {
		return err
	}
	if e.cq, err = e.dev.CreateCQ(queuePairs*(perQueue+1), 0); err != nil {
		return err
	}
	return e.queues()
}

// watch takes asynchronous events, which would otherwise pile up. What they say shows in completions too.
func (e *end) watch(ctx context.Context) {
	ctx, e.stop = context.WithCancel(context.WithoutCancel(ctx))
	e.events.Go(func() {
		for {
			if _, err := e.dev.NextEvent(ctx); err != nil {
				return
			}
		}
	})
}

// queues makes the queue pairs, brings them to INIT, and describes this end.
func (e *end) queues() error {
	p, err := e.dev.Port(e.spec.Port)
	if err != nil {
		return err
	}
	lim := e.dev.Limits()
	d := description{LID: p.LID, InfBand: p.LinkLayer == verbs.LinkInfiniBand, MTU: uint8(p.ActiveMTU), Bytes: e.spec.Bytes}
	d.RdAtomic = min(maxRdAtomic, max(lim.MaxQPRdAtom, 1))
	if e.spec.Reads {
		d.RdAtomic = min(maxRdAtomic, max(lim.MaxQPInitRdAtom, 1))
	}
	g, err := e.gid()
	if err != nil {
		return err
	}
	pkeyIndex, pkey, err := e.dev.FindPKey(e.spec.Port, e.spec.PKey)
	if err != nil {
		return err
	}
	d.GID, d.GRH, d.PKey = g.GID.String(), p.GRHRequired, pkey
	access := verbs.Access(0)
	if !e.spec.Reads {
		access = verbs.AccessRemoteRead
		r, err := e.mr.Remote(0, e.spec.Bytes)
		if err != nil {
			return err
		}
		d.Addr, d.RKey = r.Addr, uint32(r.Key)
	}
	for range queuePairs {
		q, err := e.pd.CreateQP(verbs.QPConfig{SendCQ: e.cq, RecvCQ: e.cq, SendWR: perQueue, SendSGE: 1})
		if err != nil {
			return err
		}
		e.qps = append(e.qps, q)
		if err := q.Init(verbs.InitAttr{Port: e.spec.Port, PKeyIndex: pkeyIndex, Access: access}); err != nil {
			return err
		}
		d.QPN, d.PSN = append(d.QPN, q.Num()), append(d.PSN, rand.Uint32()&psnMask)
	}
	e.self = d
	return nil
}

// gid resolves this end's address now; on InfiniBand it is the port's first.
func (e *end) gid() (verbs.GIDEntry, error) {
	if e.spec.Address != "" {
		a, err := netip.ParseAddr(e.spec.Address)
		if err != nil {
			return verbs.GIDEntry{}, oerr.E("load.gid", oerr.InvalidArgument, err)
		}
		return e.dev.FindGID(e.spec.Port, verbs.GIDFromAddr(a), verbs.GIDTypeRoCEv2)
	}
	table, err := e.dev.GIDs(e.spec.Port)
	if err == nil && len(table) == 0 {
		err = oerr.Errorf("load.gid", oerr.Unavailable, "%s port %d has no GID", e.spec.Device, e.spec.Port)
	}
	if err != nil {
		return verbs.GIDEntry{}, err
	}
	return table[0], nil
}

// Describe is what the other end needs.
func (e *end) Describe() []byte {
	b, err := json.Marshal(e.self)
	if err != nil {
		return nil // numbers and strings cannot fail
	}
	return b
}

// parse reads what the other end says of itself, and refuses what does not fit this one.
func parse(b []byte, e *end) (description, error) {
	var p description
	if err := json.Unmarshal(b, &p); err != nil {
		return p, err
	}
	if len(p.QPN) != len(e.qps) || len(p.PSN) != len(e.qps) || p.Bytes != e.spec.Bytes || p.RdAtomic < 1 || p.RdAtomic > maxRdAtomic || p.InfBand != e.self.InfBand {
		return p, fmt.Errorf("the other end has %d queue pairs, %d bytes, %d READs (InfiniBand: %t), expected %d, %d, 1 to %d (%t)",
			len(p.QPN), p.Bytes, p.RdAtomic, p.InfBand, len(e.qps), e.spec.Bytes, maxRdAtomic, e.self.InfBand)
	}
	if p.InfBand && p.PKey != 0 && !verbs.PKeysMatch(p.PKey, e.self.PKey) {
		return p, fmt.Errorf("the ends have P_Keys %#04x and %#04x, expected one partition with a full member: set OBJ_RDMA_PKEY on both hosts", e.self.PKey, p.PKey)
	}
	return p, nil
}

// Connect joins the queue pairs to the other end's, in order.
func (e *end) Connect(_ context.Context, peer []byte) error {
	const op = "load.Connect"
	p, err := parse(peer, e)
	if err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	gid, err := verbs.ParseGID(p.GID)
	if err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	mine, err := e.gid()
	if err != nil {
		return oerr.Wrap(op, err)
	}
	e.peer = p
	path := verbs.Path{Port: e.spec.Port, GIDIndex: mine.Index, DGID: gid, Global: !p.InfBand || p.GRH || e.self.GRH, TrafficClass: uint8(e.spec.TrafficClass),
		DLID: p.LID, SL: uint8(e.spec.ServiceLevel)}
	reads := uint8(min(p.RdAtomic, e.self.RdAtomic))
	for i, q := range e.qps {
		if err := q.RTR(verbs.RTRAttr{Path: path, MTU: verbs.MTU(min(p.MTU, e.self.MTU)), DestQPN: p.QPN[i], RecvPSN: p.PSN[i],
			MaxDestRdAtomic: reads, MinRNRTimer: minRNRTimer}); err != nil {
			return oerr.Wrap(op, err)
		}
		if err := q.RTS(verbs.RTSAttr{SendPSN: e.self.PSN[i], Timeout: e.timeout(), RetryCount: retryCount, RNRRetry: retryCount, MaxRdAtomic: reads}); err != nil {
			return oerr.Wrap(op, err)
		}
	}
	return nil
}

func (e *end) timeout() uint8 {
	if e.dev.Info().Soft {
		return softTimeout
	}
	return ackTimeout
}

// window is how many READs are outstanding at once.
func (e *end) window() int {
	if e.dev.Info().Soft {
		return len(e.qps) * softQueue
	}
	return len(e.qps) * perQueue
}

// Close gives everything back, in order.
func (e *end) Close() error {
	e.closed.Do(func() {
		for _, q := range e.qps {
			e.err = errors.Join(e.err, q.Close())
		}
		if e.cq != nil {
			e.err = errors.Join(e.err, e.cq.Close())
		}
		if e.mr != nil {
			e.err = errors.Join(e.err, e.mr.Close())
		}
		if e.pd != nil {
			e.err = errors.Join(e.err, e.pd.Close())
		}
		if e.stop != nil {
			e.stop()
			e.events.Wait()
		}
		if e.dev != nil {
			e.err = errors.Join(e.err, e.dev.Close())
		}
		if e.mem != nil {
			e.err = errors.Join(e.err, e.mem.Close())
		}
	})
	return e.err
}

func closeAfter(e *end, err error) error { return errors.Join(err, e.Close()) }

// fill writes the pattern of a seed: every 8 bytes differ, so that misplaced bytes are wrong bytes.
func fill(b []byte, seed uint64) {
	r := rand.New(rand.NewPCG(seed, seed))
	for ; len(b) >= 8; b = b[8:] {
		binary.LittleEndian.PutUint64(b, r.Uint64())
	}
}
