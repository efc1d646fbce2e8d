package transport

import (
	"context"
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
)

// ServeDisown sets the function that tells whether this process has stopped writing a blob: object.Engine.Disowned.
// Until then, the question is answered with Unavailable.
func (t *Transport) ServeDisown(disowned func(startID ident.ID, put uint64, blob ident.ID) bool) {
	t.disowned.Store(&disowned)
}

// handleDisown: start id, uint64 put number, blob → 1 if this process is not, or no longer, writing the blob, else 0.
func (t *Transport) handleDisown(_ context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	if len(req) != 40 {
		return nil, oerr.Errorf("node.disown", oerr.InvalidArgument, "request of %d bytes, expected 40", len(req))
	}
	disowned := t.disowned.Load()
	if disowned == nil {
		return nil, oerr.Errorf("node.disown", oerr.Unavailable, "the node is starting")
	}
	if (*disowned)(ident.ID(req[:16]), binary.LittleEndian.Uint64(req[16:]), ident.ID(req[24:])) {
		return []byte{1}, nil
	}
	return []byte{0}, nil
}

// Disowned asks a gateway process whether it still writes a blob.
func (t *Transport) Disowned(ctx context.Context, to ident.Node, w shard.WriterID, blob ident.ID) (bool, error) {
	req := append(make([]byte, 0, 40), w.StartID[:]...)
	req = append(binary.LittleEndian.AppendUint64(req, w.Put), blob[:]...)
	var reply []byte
	var err error
	if to == t.cfg.Self {
		reply, err = t.handleDisown(ctx, wire.Peer{}, req)
	} else {
		reply, err = t.client.Call(ctx, to, wire.MethodDisown, req)
	}
	if err != nil {
		return false, err
	}
	return len(reply) == 1 && reply[0] == 1, nil
}
