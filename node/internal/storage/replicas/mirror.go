package replicas

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata/host"
)

const (
	mirrorCheck      = time.Second            // while a local replica follows group 0, or no peer does
	mirrorPoll       = 100 * time.Millisecond // while the mirror is in use; Sync waits up to this long
	mirrorChunkBytes = 512 << 10
	maxMirrorBytes   = 256 << 20
	mirrorHeader     = 16 // of a request: index and offset; of a reply: index and total size
)

// Mirror copies group 0's rows from other nodes while no local replica follows that group. A node whose replica is damaged, or
// whose drives have all failed, can therefore still serve clients, report its faults and accept a new drive.
type Mirror struct {
	hosts      *Hosts
	source     cluster.Source
	peers      func() []ident.Node
	chunkBytes int

	mu struct {
		sync.Mutex
		index uint64
		rows  []byte // the copy that other nodes are fetching
	}
}

// NewMirror returns a mirror. peers lists the other nodes whose addresses are known.
func NewMirror(hosts *Hosts, source cluster.Source, peers func() []ident.Node) *Mirror {
	return &Mirror{hosts: hosts, source: source, peers: peers, chunkBytes: mirrorChunkBytes}
}

// Serve registers the handler for other nodes' mirrors.
func (m *Mirror) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodClusterRows, wire.RoleNode, m.handleRows)
}

// following returns a local replica of group 0 that is in contact with a leader.
func (m *Mirror) following() (*driveHost, host.GroupStatus) {
	return m.hosts.find(func(s *host.GroupStatus) bool {
		return s.Group == 0 && s.Stopped == "" && s.Applied > 0 && s.Leader != 0
	})
}

// Run publishes the views of other nodes when they are needed, until ctx ends.
func (m *Mirror) Run(ctx context.Context) {
	for next, turn := mirrorCheck, 0; retry.Pause(ctx, cadence.Align(next)); {
		next = mirrorCheck
		if d, _ := m.following(); d != nil {
			continue
		}
		peers := m.peers()
		for range min(len(peers), 3) {
			err := m.fetch(ctx, peers[turn%len(peers)])
			if err == nil {
				next = mirrorPoll
				break
			}
			m.hosts.cfg.Log.Debug("could not copy the cluster map", "node", peers[turn%len(peers)], "error", err)
			turn++
		}
	}
}

// fetch publishes the peer's view, if it is newer than this node's.
func (m *Mirror) fetch(ctx context.Context, peer ident.Node) error {
	const op = "replicas.mirror"
	var rows []byte
	for index := m.source.View().Index; ; {
		call, cancel := context.WithTimeout(ctx, statusTimeout)
		reply, err := m.hosts.cfg.Caller.Call(call, peer, wire.MethodClusterRows, mirrorMessage(index, len(rows), nil))
		cancel()
		if err != nil || len(reply) == 0 {
			return err
		}
		if len(reply) <= mirrorHeader {
			return oerr.Errorf(op, oerr.Internal, "reply of %d bytes, expected more than %d", len(reply), mirrorHeader)
		}
		total := binary.LittleEndian.Uint64(reply[8:])
		index, rows = binary.LittleEndian.Uint64(reply), append(rows, reply[mirrorHeader:]...)
		if total > maxMirrorBytes {
			return oerr.Errorf(op, oerr.Internal, "group 0 has %d bytes, at most %d can be copied", total, maxMirrorBytes)
		}
		if uint64(len(rows)) < total {
			continue
		}
		reader, err := decodeRows(rows)
		if err != nil {
			return err
		}
		v, err := cluster.LoadView(reader)
		if err != nil {
			return err
		}
		v.Index = max(v.Index, index)
		m.hosts.cfg.OnView(v)
		return nil
	}
}

func mirrorMessage(index uint64, size int, body []byte) []byte {
	return append(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, index), uint64(size)), body...)
}

// handleRows returns one chunk of group 0's rows (docs/formats/internode.md).
func (m *Mirror) handleRows(_ context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	const op = "replicas.rows"
	if len(req) != mirrorHeader {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "request of %d bytes, expected %d", len(req), mirrorHeader)
	}
	index, offset := binary.LittleEndian.Uint64(req), binary.LittleEndian.Uint64(req[8:])
	m.mu.Lock()
	defer m.mu.Unlock()
	if offset == 0 {
		d, s := m.following()
		if d == nil {
			return nil, oerr.Errorf(op, oerr.Unavailable, "this node does not follow group 0")
		}
		if s.Applied <= index {
			return nil, nil
		}
		if m.mu.index <= index { // otherwise the last copy is news too, and others may be halfway through it
			var rows bytes.Buffer
			if err := d.View(0, func(r host.Reader) error { return encodeRows(&rows, r) }); err != nil {
				return nil, err
			}
			m.mu.index, m.mu.rows = s.Applied, rows.Bytes()
		}
	} else if index != m.mu.index || offset >= uint64(len(m.mu.rows)) {
		return nil, oerr.Errorf(op, oerr.Unavailable, "the copy at index %d has been replaced", index)
	}
	rest := m.mu.rows[offset:]
	return mirrorMessage(m.mu.index, len(m.mu.rows), rest[:min(len(rest), m.chunkBytes)]), nil
}
