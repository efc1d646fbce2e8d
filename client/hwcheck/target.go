package hwcheck

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"objstore/internal/edge/portprobe"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/shard/dc"
)

const (
	psnMask      = 1<<24 - 1
	minRNRTimer  = 12 // 0.64 ms
	maxReads     = 1  // outstanding on an RC connection
	arrivalLimit = 5 * time.Second
)

// target is a DC target, or this end of an RC connection with the node.
type target struct {
	io.Closer // afterwards, the node gets no answer
	node      *node
	address   rdma.Token // without memory
	qp        *verbs.QP  // nil with DC
	cq        *verbs.CQ
}

// newTarget makes a target. With wrongMTU, its MTU is smaller than the node expects.
func (c *check) newTarget(ctx context.Context, s *scope, k link, wrongMTU bool) (*target, error) {
	cq, err := k.newCQ(s)
	if err != nil {
		return nil, err
	}
	t := &target{node: k.node, cq: cq}
	if !k.dc {
		return t, t.connect(ctx, s, k.port, wrongMTU)
	}
	cfg := verbs.DCTConfig{CQ: cq, Access: fullAccess, Key: c.opts.Client.DCKey, Path: k.path(), PKey: k.pkey, MTU: k.Attr.ActiveMTU}
	if wrongMTU {
		if cfg.MTU, err = smallerMTU(cfg.MTU); err != nil {
			return nil, err
		}
	}
	dct, err := k.newDCT(s, cfg)
	if err != nil {
		return nil, err
	}
	t.Closer = dct
	t.address = rdma.Token{Kind: rdma.DC, LID: k.Attr.LID, DCT: dct.Num(), GRH: cfg.Path.Global, GID: k.gid.GID}
	return t, nil
}

func (p *port) newDCT(s *scope, cfg verbs.DCTConfig) (*verbs.DCT, error) {
	cfg.Path.DGID = verbs.GID{} // a target has no destination
	cfg.Path.DLID = 0
	dct, err := p.direct.CreateDCT(p.pd, cfg)
	if err == nil {
		s.add(dct)
	}
	return dct, err
}

// newQP makes an RC queue pair in INIT.
func (p *port) newQP(s *scope, cq *verbs.CQ, pkey int, access verbs.Access) (*verbs.QP, error) {
	qp, err := p.pd.CreateQP(verbs.QPConfig{SendCQ: cq, RecvCQ: cq, SendWR: 1, RecvWR: 1, SendSGE: 1})
	if err != nil {
		return nil, err
	}
	s.add(qp)
	return qp, qp.Init(verbs.InitAttr{Port: p.Name.Number, PKeyIndex: pkey, Access: access})
}

// startQP brings a queue pair into service with the nodes' default timeout.
func startQP(qp *verbs.QP, peer verbs.RTRAttr, sendPSN uint32) error {
	peer.MaxDestRdAtomic = maxReads
	peer.MinRNRTimer = minRNRTimer
	if err := qp.RTR(peer); err != nil {
		return err
	}
	return qp.RTS(verbs.RTSAttr{SendPSN: sendPSN, Timeout: dc.DefaultTimeout, RetryCount: dc.DefaultRetry,
		RNRRetry: dc.DefaultRetry, MaxRdAtomic: maxReads})
}

// connect makes an RC connection (docs/rdma-protocol.md#rc-connections). A refusal is a *client.Error.
func (t *target) connect(ctx context.Context, s *scope, p *port, wrongMTU bool) (err error) {
	if t.qp, err = p.newQP(s, t.cq, p.pkey, remoteAccess); err != nil {
		return err
	}
	t.Closer = t.qp
	mine := rdma.Side{GID: p.gid.GID, LID: p.Attr.LID, QPN: t.qp.Num(), PSN: rand.Uint32() & psnMask,
		MTU: p.Attr.ActiveMTU.Bytes(), RdAtomic: maxReads}
	options := rdma.PathOptions{GRH: !p.ethernet() && p.Attr.GRHRequired}
	a, err := p.node.send(ctx, http.MethodPost, rdma.ConnectPath, mine.Offer(), options.Headers())
	if err != nil {
		return err
	}
	if a.refusal != nil {
		return a.refusal
	}
	conn, err := rdma.ParseAnswer(string(a.body))
	if err != nil {
		return fmt.Errorf("read the node's end of the connection: %w", err)
	}
	t.address = rdma.Token{Kind: rdma.RC, Node: conn.Node, Conn: conn.Conn}
	options = rdma.ParsePathOptions(a.header)
	peer := verbs.RTRAttr{MTU: verbs.MTUOf(conn.Side.MTU), DestQPN: conn.Side.QPN, RecvPSN: conn.Side.PSN,
		Path: verbs.Path{Port: p.Name.Number, GIDIndex: p.gid.Index, Global: p.path().Global || options.GRH,
			DGID: conn.Side.GID, DLID: conn.Side.LID, TrafficClass: options.TrafficClass, SL: options.ServiceLevel}}
	if wrongMTU {
		if peer.MTU, err = smallerMTU(peer.MTU); err != nil {
			return err
		}
	}
	if err := startQP(t.qp, peer, mine.PSN); err != nil {
		return fmt.Errorf("%w: %w", errNoPath, err)
	}
	return nil
}

// token names the first n bytes of a region, with its current key.
func (t *target) token(r *region, n int) rdma.Token {
	token := t.address
	token.Addr = r.mr.Addr(0)
	token.RKey = uint32(r.mr.RKey())
	token.Size = uint32(n)
	return token
}

// probe has the node send a WRITE of no bytes (docs/rdma-protocol.md#port-probes).
func (t *target) probe(ctx context.Context, body string) (answer, error) {
	return t.node.send(ctx, http.MethodPost, portprobe.Path, body, nil)
}

// get has the node write an object to the token's memory. After a success, the bytes must be there.
func (t *target) get(ctx context.Context, b *bucket, key string, token rdma.Token) (answer, error) {
	if t.qp != nil {
		if _, err := t.qp.PostRecv(verbs.RecvWR{}); err != nil {
			return answer{}, err
		}
	}
	a, err := t.request(ctx, b, key, token)
	if err != nil || a.refusal != nil || t.qp == nil {
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, arrivalLimit)
	defer cancel()
	var done [1]verbs.Completion
	if _, err = t.cq.Wait(ctx, done[:]); err == nil {
		err = done[0].Err()
	}
	if err != nil {
		return a, mismatchf("%s, but the receive did not complete: %w", a, err)
	}
	return a, nil
}

// request sends a GET, and touches no queue.
func (t *target) request(ctx context.Context, b *bucket, key string, token rdma.Token) (answer, error) {
	return t.node.send(ctx, http.MethodGet, "/"+b.name+"/"+key, "", map[string]string{
		"x-amz-rdma-token":        token.String(),
		"x-amz-rdma-timeout":      fmt.Sprint(requestTimeout.Seconds()),
		"x-amz-rdma-closing-read": rdma.ClosingReadRequired,
	})
}
