package recovery

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net"
	"sync"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// Requests and replies are JSON, and travel in parts because group 0 can be larger than a frame (docs/formats/internode.md).
const (
	partHeader      = 8 // the part's offset and the message's size
	partBytes       = 4 << 20
	maxMessageBytes = 1 << 30
	stepTimeout     = 10 * time.Minute
	dialTimeout     = 3 * time.Second
)

func appendPart(message []byte, offset int) []byte {
	b := binary.LittleEndian.AppendUint32(nil, uint32(offset))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(message)))
	return append(b, message[offset:min(offset+partBytes, len(message))]...)
}

// addPart adds a part to the message so far. A part at offset 0 begins a new message.
func addPart(message, part []byte) (_ []byte, complete bool, err error) {
	if len(part) <= partHeader {
		return nil, false, oerr.Errorf("recovery.part", oerr.InvalidArgument, "message part of %d bytes", len(part))
	}
	offset, size := int(binary.LittleEndian.Uint32(part)), int(binary.LittleEndian.Uint32(part[4:]))
	if offset == 0 {
		message = nil
	}
	if offset != len(message) || size > maxMessageBytes || offset+len(part)-partHeader > size {
		return nil, false, oerr.Errorf("recovery.part", oerr.InvalidArgument, "message part at %d of %d bytes, expected one at %d", offset, size, len(message))
	}
	message = append(message, part[partHeader:]...)
	return message, len(message) == size, nil
}

// waiter serves a Node to the coordinator.
type waiter struct {
	node *Node
	done func()
	mu   struct {
		sync.Mutex
		request, reply []byte
	}
}

func (w *waiter) serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodRecover, wire.RoleNode, w.handleRequest)
	handle(wire.MethodRecoverReply, wire.RoleNode, w.handleReply)
	// A node that is still running would take "unknown method" as final, exit, and then look lost.
	for _, method := range []wire.Method{wire.MethodClusterSync, wire.MethodClusterExec} {
		handle(method, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
			return nil, oerr.Errorf("recovery.wait", oerr.Unavailable, "node %s is waiting for objstore recover", w.node.Name())
		})
	}
}

// Wait serves the coordinator on l. It returns nil when the recovery is complete.
func (n *Node) Wait(ctx context.Context, l net.Listener) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	errDone := errors.New("done")
	allow := func(id ident.Node) bool { return !n.excludes(id) }
	server, err := wire.NewServer(wire.ServerConfig{Self: n.creds.Node, TLS: n.creds.ServerConfig(allow), PeerOf: n.creds.PeerOf})
	if err != nil {
		return err
	}
	w := &waiter{node: n, done: func() { stop(errDone) }}
	w.serve(server.Handle)
	var serving sync.WaitGroup
	serving.Go(func() { stop(server.Serve(l)) })
	<-ctx.Done()
	err = server.Close()
	serving.Wait()
	if cause := context.Cause(ctx); !errors.Is(cause, errDone) {
		return errors.Join(cause, err)
	}
	return nil
}

// excludes reports whether an earlier recovery has shut a node out.
func (n *Node) excludes(id ident.Node) bool { return n.set.Recovery.Excludes(id) }

// handleRequest collects a request. After its last part, it runs the step and returns the first part of the reply.
func (w *waiter) handleRequest(ctx context.Context, _ wire.Peer, part []byte) (_ []byte, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var complete bool
	if w.mu.request, complete, err = addPart(w.mu.request, part); !complete {
		return nil, err
	}
	var req request
	if err := json.Unmarshal(w.mu.request, &req); err != nil {
		return nil, oerr.E("recovery.request", oerr.InvalidArgument, err)
	}
	// This node would raise its folders to another level than the cluster gets. Every later step needs the report's session.
	if req.Step == stepReport && req.Level != format.Newest {
		return nil, oerr.Errorf("recovery.request", oerr.PreconditionFailed,
			"it waits with another release: run objstore recover with the newer release on every survivor")
	}
	r, err := w.node.do(ctx, &req)
	if err != nil {
		return nil, err
	}
	if req.Step == stepExit {
		w.done()
	}
	if w.mu.reply, err = json.Marshal(r); err != nil {
		return nil, err
	}
	return appendPart(w.mu.reply, 0), nil
}

// handleReply returns the part of the last reply at an offset.
func (w *waiter) handleReply(_ context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(req) != 4 || int(binary.LittleEndian.Uint32(req)) >= len(w.mu.reply) {
		return nil, oerr.Errorf("recovery.reply", oerr.InvalidArgument, "no such part of the reply")
	}
	return appendPart(w.mu.reply, int(binary.LittleEndian.Uint32(req))), nil
}

// peer is a waiting node, as the coordinator sees it.
type peer struct {
	names  *dnscache.Cache
	creds  *pki.Credentials
	addr   string
	accept func(ident.Node) error // checks which node answers
}

func (p *peer) do(ctx context.Context, req *request) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	message, err := json.Marshal(req)
	if err != nil {
		return reply{}, err
	}
	var part []byte
	for offset := 0; offset < len(message) && err == nil; offset += partBytes {
		part, err = p.call(ctx, wire.MethodRecover, appendPart(message, offset))
	}
	message = nil
	for complete := false; err == nil; {
		if message, complete, err = addPart(message, part); complete {
			var r reply
			err = json.Unmarshal(message, &r)
			return r, err
		} else if err == nil {
			part, err = p.call(ctx, wire.MethodRecoverReply, binary.LittleEndian.AppendUint32(nil, uint32(len(message))))
		}
	}
	return reply{}, err
}

func (p *peer) call(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	return wire.CallOnce(ctx, p.names, p.addr, p.creds.MemberConfig(pki.ProtoRPC, p.accept), pki.ProtoRPC, m, req)
}

// connect returns nil if anything accepts connections at addr.
func (n *Node) connect(ctx context.Context, addr string) error {
	n.names.Prepare(ctx, addr)
	c, err := wire.DialTCP(ctx, n.names, addr, dialTimeout)
	if err == nil {
		_ = c.Close() // nothing was sent
	}
	return err
}
