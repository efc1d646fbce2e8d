package backupsvc

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"sync"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata/host"
)

const (
	exportIdle = time.Minute // a snapshot that is not read for this long is released
	maxExports = 8           // on one node
)

// The messages are JSON, except that the reply to a readRequest is a chunk of rows (docs/formats/internode.md).
type (
	openRequest struct {
		Group ident.Group `json:"group"`
	}
	openReply struct {
		ID    ident.ID `json:"id"`
		Index uint64   `json:"index"`
		Term  uint64   `json:"term"`
	}
	readRequest struct {
		ID    ident.ID `json:"id"`
		Chunk uint64   `json:"chunk"` // from 0; the last one may be asked for again
		Close bool     `json:"close,omitempty"`
	}
)

func decode(message []byte, v any) error {
	if err := json.Unmarshal(message, v); err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	return nil
}

func (s *Service) call(ctx context.Context, node ident.Node, m wire.Method, req any) ([]byte, error) {
	message, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.cfg.Caller.Call(ctx, node, m, message)
}

// Serve registers the handlers through which other nodes read snapshots.
func (s *Service) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodExportOpen, wire.RoleNode, s.handleOpen)
	handle(wire.MethodExportRead, wire.RoleNode, s.handleRead)
}

func (s *Service) handleOpen(ctx context.Context, _ wire.Peer, message []byte) ([]byte, error) {
	var req openRequest
	if err := decode(message, &req); err != nil {
		return nil, err
	}
	rows, err := s.cfg.Export(ctx, req.Group, exportIdle)
	if err != nil {
		return nil, err
	}
	id := ident.New()
	if !s.exports.add(id, &export{rows: rows, turn: make(chan struct{}, 1), used: time.Now()}) {
		rows.Close()
		return nil, oerr.Errorf(op, oerr.Busy, "%d backups are in progress; try again later", maxExports)
	}
	return json.Marshal(openReply{id, rows.Index, rows.Term})
}

func (s *Service) handleRead(ctx context.Context, _ wire.Peer, message []byte) ([]byte, error) {
	var req readRequest
	if err := decode(message, &req); err != nil {
		return nil, err
	}
	e := s.exports.use(req.ID, req.Close)
	if e == nil {
		return nil, oerr.Errorf(op, oerr.PreconditionFailed, "its snapshot has expired, or its leader has restarted; run the backup again")
	}
	if req.Close {
		e.rows.Close()
		return nil, nil
	}
	return e.read(ctx, req.Chunk)
}

// export is a snapshot that another node is reading.
type export struct {
	rows *host.Export
	used time.Time // guarded by exports.mu

	turn chan struct{} // holds a token during a read, and guards the fields below
	next uint64
	last []byte // chunk next-1, in case its reply was lost
}

// read returns a chunk, which is empty after the last row.
func (e *export) read(ctx context.Context, chunk uint64) ([]byte, error) {
	select {
	case e.turn <- struct{}{}:
		defer func() { <-e.turn }()
	case <-ctx.Done():
		return nil, oerr.Wrap(op, ctx.Err())
	}
	if chunk == e.next {
		rows, err := e.rows.Next(ctx)
		if err != nil && !errors.Is(err, io.EOF) {
			if e.rows.Ended() { // not worth a retry
				err = oerr.E(op, oerr.PreconditionFailed, err)
			}
			return nil, err
		}
		e.next, e.last = e.next+1, rows
	}
	if e.next == 0 || chunk != e.next-1 {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "chunk %d was asked for, but the next is %d", chunk, e.next)
	}
	return e.last, nil
}

// exports is the table of open exports.
type exports struct {
	mu struct {
		sync.Mutex
		byID map[ident.ID]*export
	}
}

// add reports whether there was room. It first forgets the exports that have expired.
func (t *exports) add(id ident.ID, e *export) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.mu.byID, func(_ ident.ID, old *export) bool { return old.rows.Ended() && time.Since(old.used) > exportIdle })
	if len(t.mu.byID) >= maxExports {
		return false
	}
	if t.mu.byID == nil {
		t.mu.byID = map[ident.ID]*export{}
	}
	t.mu.byID[id] = e
	return true
}

// use returns an export, or nil. With remove, it also takes it out of the table.
func (t *exports) use(id ident.ID, remove bool) *export {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.mu.byID[id]
	if e != nil {
		e.used = time.Now()
	}
	if remove {
		delete(t.mu.byID, id)
	}
	return e
}
