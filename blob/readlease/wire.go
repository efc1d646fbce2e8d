package readlease

import (
	"context"
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// MaxBlobs is the most blobs in one question.
const MaxBlobs = 4096

const blobBytes = 16 + 4 // ID and key hash; see docs/formats/internode.md

// Serve is the handler of wire.MethodReadLeases. The reply has one bit for each blob in the request.
func (t *Table) Serve(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	if len(req)%blobBytes != 0 || len(req) > MaxBlobs*blobBytes {
		return nil, oerr.Errorf("readlease.serve", oerr.InvalidArgument, "request of %d bytes, expected at most %d entries of %d", len(req), MaxBlobs, blobBytes)
	}
	blobs := make([]Blob, len(req)/blobBytes)
	for i := range blobs {
		entry := req[i*blobBytes:]
		blobs[i] = Blob{ID: ident.ID(entry), KeyHash: binary.LittleEndian.Uint32(entry[16:])}
	}
	reply := make([]byte, (len(blobs)+7)/8)
	for i, used := range t.InUse(ctx, blobs) {
		if used {
			reply[i/8] |= 1 << (i % 8)
		}
	}
	return reply, nil
}

// Ask calls InUse on a node, for at most MaxBlobs blobs. A node without read leases answers NotImplemented.
func Ask(ctx context.Context, c wire.Caller, node ident.Node, blobs []Blob) ([]bool, error) {
	req := make([]byte, 0, len(blobs)*blobBytes)
	for _, b := range blobs {
		req = binary.LittleEndian.AppendUint32(append(req, b.ID[:]...), b.KeyHash)
	}
	reply, err := c.Call(ctx, node, wire.MethodReadLeases, req)
	if err != nil {
		return nil, err
	}
	if want := (len(blobs) + 7) / 8; len(reply) != want {
		return nil, oerr.Errorf("readlease.ask", oerr.Internal, "node %d replied with %d bytes, expected %d", node, len(reply), want)
	}
	used := make([]bool, len(blobs))
	for i := range used {
		used[i] = reply[i/8]>>(i%8)&1 == 1
	}
	return used, nil
}
