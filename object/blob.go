package object

import (
	"context"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/blob/readlease"
	"objstore/blob/write"
	"objstore/internal/base/fair"
	"objstore/internal/ident"
)

// WithCaller names the user whose share of the engine's memory a call takes. Unnamed callers count
// as one user.
func WithCaller(ctx context.Context, name string) context.Context {
	return &fair.Context{Context: ctx, Caller: name}
}

// newBlobLayer divides the pool, and connects the reader and the writer to the metadata.
func (e *Engine) newBlobLayer() {
	const smallShare = 8 // one part in so many is for small buffers
	cfg := &e.cfg
	pool := e.d.Pool
	budget := e.d.Pool.Budget()
	e.drives = &blob.Drives{Self: cfg.Node, Cluster: e.d.Cluster, Dialer: e.d.Dialer, Alive: e.d.Alive,
		HealthTable: &blob.HealthTable{Slow: e.d.Slow},
		Count:       e.d.CountShard, OnEvent: e.d.OnEvent, SyncTimeout: cfg.MetadataTimeout, Load: e.d.Load}
	slabs := budget / 2
	windows := budget / 16 * 5
	decoding := blob.NewMemory(pool, budget/16*3, 0)
	e.waiting, e.lookups = fair.NewWithFactor(slabs, blob.ShareFactor), fair.New(max(minLookupMemory, budget/8))
	e.reader = read.New(read.Config{HedgeMin: cfg.HedgeMin, HedgeMax: cfg.HedgeMax, HedgeCold: cfg.HedgeCold,
		ReadTimeout: cfg.ReadTimeout, AdmitTimeout: cfg.AdmitTimeout, WindowTime: cfg.WindowTime, CacheBytes: cfg.CacheBytes,
		Drives: e.drives, Windows: blob.NewMemory(pool, windows, windows/smallShare), Decoding: decoding, OnDamage: e.reportBad})
	e.writer = write.New(write.Config{StartID: cfg.StartID, GraceMin: cfg.GraceMin, GraceMax: cfg.GraceMax,
		GraceCold: cfg.GraceCold, Laggard: cfg.Laggard, WriteIdle: cfg.WriteIdle, LateMax: cfg.LateMax,
		AdmitTimeout: cfg.AdmitTimeout, HeadTime: cfg.HeadTime, SlabTime: cfg.SlabTime, LateCount: cfg.LateCount,
		MaxStreams: cfg.MaxStreams, Drives: e.drives, Slabs: blob.NewMemory(pool, slabs, slabs/smallShare), Copies: decoding,
		Inboxes: e.waiting, NewID: e.d.NewID, OnLanded: e.announce, Abandon: e.abandon,
		Go: func(f func(context.Context)) bool { return e.background(func() { f(e.ctx) }) }})
}

// BlobLayer returns the blob layer as the engine has configured it. The blob layer's tests run on it.
func (e *Engine) BlobLayer() (*read.Reader, *write.Writer, *readlease.Table) {
	return e.reader, e.writer, &e.leases
}

// Disowned reports whether this process is not, or no longer, writing the blob that carries
// (start, put) in its headers. Orphan collection asks before it proposes to abandon the blob. The
// answer for another start ID is true, because that process is gone when this one runs in its place.
func (e *Engine) Disowned(start ident.ID, put uint64, blob ident.ID) bool {
	return start != e.cfg.StartID || !e.writer.Writing(put, blob)
}

// DriveHealth returns the node's table of drive health, which background work shares.
func (e *Engine) DriveHealth() *blob.HealthTable { return e.drives.HealthTable }

// CacheStats describes the gateway's cache of hot data.
type CacheStats struct {
	HitBytes  int64 // body bytes sent from a window that another read fetched
	IdleBytes int64 // buffer memory of the cached windows that no read is using
}

// CacheStats returns the cache's present figures.
func (e *Engine) CacheStats() (s CacheStats) {
	s.HitBytes, s.IdleBytes = e.reader.CacheStats()
	return s
}
