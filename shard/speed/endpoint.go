package speed

import (
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// Limits of a grant.
const (
	ScratchDrive = ident.Drive(math.MaxUint32) // group 0 numbers drives from 1 up

	MinSize     = shard.Align      // bytes of one scratch shard; sizes are multiples of it
	MaxSize     = 64 << 20         // bytes
	MaxLife     = 30 * time.Second // of a grant
	maxGrants   = 64               // at once on one node: all others of a large cluster, and a measurement of each
	maxTransfer = 16               // transfers at once under one grant
	noiseSeed   = 1
)

// Endpoint answers for scratch shards, and passes everything else on.
type Endpoint struct {
	shard.Local
	noise []byte // one block, repeated through every scratch shard
	now   func() time.Time
	mu    struct {
		sync.Mutex
		grants map[ident.ID]*grant
	}
}

// grant is the right to write and read one scratch shard, again and again.
type grant struct {
	size    uint64
	crcs    []uint32
	digest  uint64
	expires time.Time
	slots   chan struct{}
}

// New returns an endpoint in front of a node's drives.
func New(drives shard.Local) *Endpoint {
	e := &Endpoint{Local: drives, noise: noise(), now: time.Now}
	e.mu.grants = map[ident.ID]*grant{}
	return e
}

// noise is a block that no transport can compress or guess; the same on every node, so that nothing has to be sent.
func noise() []byte {
	b := make([]byte, shard.BlockSize)
	r := rand.New(rand.NewPCG(noiseSeed, noiseSeed))
	for i := 0; i < len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], r.Uint64())
	}
	return b
}

// checkSize refuses sizes that no scratch shard has.
func checkSize(op string, size uint64) error {
	if size < MinSize || size > MaxSize || size%shard.Align != 0 {
		return oerr.Errorf(op, oerr.InvalidArgument, "size: invalid value %d; use %d to %d bytes in steps of %d", size, MinSize, MaxSize, shard.Align)
	}
	return nil
}

// table returns the checksums of a scratch shard.
func table(noise []byte, id ident.ID, size uint64) []uint32 {
	crcs := make([]uint32, shard.Blocks(size))
	for i := range crcs {
		n := min(size-uint64(i)*shard.BlockSize, shard.BlockSize)
		crcs[i] = shard.BlockCRC(id, 0, uint64(i), noise[:n])
	}
	return crcs
}

// Grant makes a scratch shard of size bytes that lives as long as asked, at most MaxLife. Busy when there are too many.
func (e *Endpoint) Grant(size uint64, life time.Duration) (ident.ID, error) {
	const op = "shard.speed.grant"
	if err := checkSize(op, size); err != nil {
		return ident.ID{}, err
	}
	if life <= 0 || life > MaxLife {
		return ident.ID{}, oerr.Errorf(op, oerr.InvalidArgument, "life: read %s, expected up to %s", life, MaxLife)
	}
	id := ident.New()
	g := &grant{size: size, crcs: table(e.noise, id, size), expires: e.now().Add(life), slots: make(chan struct{}, maxTransfer)}
	g.digest = shard.Digest(g.crcs)
	e.mu.Lock()
	defer e.mu.Unlock()
	for old, x := range e.mu.grants {
		if !e.now().Before(x.expires) {
			delete(e.mu.grants, old)
		}
	}
	if len(e.mu.grants) >= maxGrants {
		return ident.ID{}, oerr.Errorf(op, oerr.Busy, "%d measurements are under way at this node", maxGrants)
	}
	e.mu.grants[id] = g
	return id, nil
}

// Revoke ends a grant; transfers that have begun may end.
func (e *Endpoint) Revoke(id ident.ID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.mu.grants, id)
}

// enter takes one of the grant's slots for the scratch shard that ref names.
func (e *Endpoint) enter(op string, ref shard.Ref) (*grant, error) {
	e.mu.Lock()
	g := e.mu.grants[ref.Blob]
	e.mu.Unlock()
	if g == nil || ref.Index != 0 || !e.now().Before(g.expires) {
		return nil, oerr.Errorf(op, oerr.PermissionDenied, "no grant of this node names scratch shard %s.%d, or it has expired", ref.Blob, ref.Index)
	}
	select {
	case g.slots <- struct{}{}:
		return g, nil
	default:
		return nil, oerr.Errorf(op, oerr.Busy, "%d transfers of one measurement are under way", maxTransfer)
	}
}

func (g *grant) leave() { <-g.slots }

// Create implements shard.Endpoint.
func (e *Endpoint) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	if spec.Drive != ScratchDrive {
		return e.Local.Create(ctx, spec)
	}
	const op = "shard.speed.create"
	g, err := e.enter(op, spec.Ref)
	if err != nil {
		return nil, err
	}
	if spec.Length != g.size {
		g.leave()
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "read length %d, the grant is for %d", spec.Length, g.size)
	}
	return &sink{g: g, ref: spec.Ref}, nil
}

// Read implements shard.Endpoint.
func (e *Endpoint) Read(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) ([]uint32, error) {
	if req.Drive != ScratchDrive {
		return e.Local.Read(ctx, req, buf, dst)
	}
	const op = "shard.speed.read"
	g, err := e.enter(op, req.Ref)
	if err != nil {
		return nil, err
	}
	defer g.leave()
	if req.Offset%shard.BlockSize != 0 || req.Length == 0 || req.Offset > g.size || req.Length > g.size-req.Offset || uint64(len(dst)) != req.Length ||
		req.Length%shard.BlockSize != 0 && req.Offset+req.Length != g.size {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "read of %d bytes at %d into %d of a scratch shard of %d", req.Length, req.Offset, len(dst), g.size)
	}
	for rest := dst; len(rest) > 0; {
		rest = rest[copy(rest, e.noise):]
	}
	first := req.Offset / shard.BlockSize
	return append([]uint32(nil), g.crcs[first:first+uint64(shard.Blocks(req.Length))]...), nil
}

// ReadChecked implements shard.Endpoint.
func (e *Endpoint) ReadChecked(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) error {
	return shard.ReadThenCheck(ctx, e, req, buf, dst)
}

// ReadBatch implements shard.Endpoint.
func (e *Endpoint) ReadBatch(ctx context.Context, reads []*shard.BatchRead) {
	shard.ReadEach(ctx, e, reads)
}

// sink takes a scratch shard in and drops it. The transport has checked the blocks; the digest shows that they were all
// there, each in its place.
type sink struct {
	g    *grant
	ref  shard.Ref
	done uint64
	crcs []uint32
	over bool
}

// Append implements shard.Writer.
func (s *sink) Append(ctx context.Context, _ *shard.Buf, data []byte, crcs []uint32) error {
	if err := ctx.Err(); err != nil {
		return oerr.E("shard.speed.append", oerr.KindOf(err), err)
	}
	if s.over || uint64(len(data)) > s.g.size-s.done {
		return oerr.Errorf("shard.speed.append", oerr.InvalidArgument, "%d bytes at %d of a scratch shard of %d", len(data), s.done, s.g.size)
	}
	s.done += uint64(len(data))
	s.crcs = append(s.crcs, crcs...)
	return nil
}

// AppendChecked implements shard.Writer. It is no different from Append.
func (s *sink) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return s.Append(ctx, buf, data, crcs)
}

// Pause implements shard.Writer. The sink holds no buffer.
func (*sink) Pause(context.Context) error { return nil }

// Commit implements shard.Writer.
func (s *sink) Commit(context.Context) (shard.Ack, error) {
	digest := shard.Digest(s.crcs)
	complete := !s.over && s.done == s.g.size
	s.end()
	if !complete || digest != s.g.digest {
		return shard.Ack{}, oerr.Errorf("shard.speed.commit", oerr.Corrupt, "read %d bytes with digest %016x, expected %d with %016x", s.done, digest, s.g.size, s.g.digest)
	}
	return shard.Ack{Drive: s.ref.Drive, Incarnation: s.ref.Incarnation, Digest: digest}, nil
}

// Abort implements shard.Writer.
func (s *sink) Abort(error) { s.end() }

func (s *sink) end() {
	if !s.over {
		s.over = true
		s.g.leave()
	}
}
