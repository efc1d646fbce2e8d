package s3rdma

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"

	"objstore/internal/edge/sigv4"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

const bareAccess = verbs.AccessLocalWrite | verbs.AccessRemoteRead | verbs.AccessRemoteWrite

// bareClient is a third party's client. It never probes, retries or falls back.
type bareClient struct {
	c    *cluster
	addr string
	port verbs.Port
	path verbs.Path
	pd   *verbs.PD
	cq   *verbs.CQ
	mem  *verbs.Memory
	mr   *verbs.MR
	dct  *verbs.DCT
	qp   *verbs.QP // nil without an RC connection
	conn rdma.Answer
}

func (c *cluster) bareClient(device, addr string, dcKey uint64, size int) *bareClient {
	b := &bareClient{c: c, addr: addr, path: verbs.Path{Port: 1, GIDIndex: 3, Global: true}}
	lib, err := verbs.Load()
	c.check(err)
	direct, err := lib.Direct()
	c.check(err)
	dev, err := lib.Open(device)
	c.check(err)
	b.port, err = dev.Port(1)
	c.check(err)
	b.pd, err = dev.AllocPD()
	c.check(err)
	b.cq, err = dev.CreateCQ(16, 0)
	c.check(err)
	b.mem, err = verbs.NewMemory(verbs.MemoryNear(size))
	c.check(err)
	b.mr, err = b.pd.Register(b.mem, 0, size, bareAccess)
	c.check(err)
	b.dct, err = direct.CreateDCT(b.pd,
		verbs.DCTConfig{CQ: b.cq, Access: bareAccess, Key: dcKey, MTU: b.port.ActiveMTU, Path: b.path})
	c.check(err)
	c.t.Cleanup(func() {
		b.disconnect()
		c.check(errors.Join(b.dct.Close(), b.mr.Close(), b.mem.Close(), b.cq.Close(), b.pd.Close(), dev.Close()))
	})
	return b
}

func (b *bareClient) gid() [16]byte { return netip.MustParseAddr(b.addr).As16() }

// revoke replaces the memory's key.
func (b *bareClient) revoke() {
	size := len(b.mr.Bytes())
	b.c.check(b.mr.Close())
	var err error
	b.mr, err = b.pd.Register(b.mem, 0, size, bareAccess)
	b.c.check(err)
}

// connect makes later requests use RC.
func (b *bareClient) connect(node int) {
	c := b.c
	var err error
	b.qp, err = b.pd.CreateQP(verbs.QPConfig{SendCQ: b.cq, RecvCQ: b.cq, SendWR: 1, RecvWR: 1, SendSGE: 1})
	c.check(err)
	c.check(b.qp.Init(verbs.InitAttr{Port: 1, Access: bareAccess}))
	offer := []byte(rdma.Side{GID: b.gid(), QPN: b.qp.Num(), MTU: b.port.ActiveMTU.Bytes(), RdAtomic: 1}.Offer())
	hash := fmt.Sprintf("%x", sha256.Sum256(offer))
	a, err := c.rawBody(c.t.Context(), node, b.addr, "POST", rdma.ConnectPath, "", hash, offer)
	c.check(err)
	if b.conn, err = rdma.ParseAnswer(string(a.body)); err != nil {
		c.t.Fatalf("connect: %v: %v", a, err)
	}
	path, peer := b.path, b.conn.Side
	path.DGID = peer.GID
	c.check(b.qp.RTR(verbs.RTRAttr{Path: path, MTU: verbs.MTUOf(peer.MTU), DestQPN: peer.QPN,
		RecvPSN: peer.PSN, MaxDestRdAtomic: 1}))
}

func (b *bareClient) disconnect() {
	if b.qp != nil {
		b.c.check(b.qp.Close())
		b.qp = nil
	}
}

// send makes one request for all of the memory. Any goroutine may call it.
func (b *bareClient) send(node int, method, key string, headers ...string) answer {
	token := rdma.Token{Kind: rdma.DC, GID: b.gid(), GRH: true, DCT: b.dct.Num(),
		Addr: b.mr.Addr(0), Size: uint32(len(b.mr.Bytes())), RKey: uint32(b.mr.RKey())}
	if b.qp != nil {
		token.Kind = rdma.RC
		token.Node, token.Conn = b.conn.Node, b.conn.Conn
	}
	a, err := b.c.raw(b.c.t.Context(), node, b.addr, method, "/bucket/"+key, "", sigv4.UnsignedPayload,
		append(headers, "x-amz-rdma-token", token.String())...)
	if err != nil {
		b.c.t.Error(err)
	}
	return a
}

// get ends the test if a GET succeeds without delivering want. A failure ends the RC connection.
func (b *bareClient) get(node int, key string, want []byte, headers ...string) answer {
	clear(b.mr.Bytes())
	if b.qp != nil {
		_, err := b.qp.PostRecv(verbs.RecvWR{})
		b.c.check(err)
	}
	a := b.send(node, "GET", key, headers...)
	if a.status != 200 {
		b.disconnect()
		return a
	}
	if b.qp != nil {
		_, err := b.cq.Wait(b.c.t.Context(), make([]verbs.Completion, 1))
		b.c.check(err)
	}
	if !bytes.Equal(b.mr.Bytes(), want) {
		b.c.t.Fatalf("a GET succeeded with wrong bytes: %v", a)
	}
	return a
}
