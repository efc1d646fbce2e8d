package speed

import (
	"context"
	"errors"
	"sync"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// Limits of a measurement.
const (
	MaxDuration = 15 * time.Second
	MinDuration = 100 * time.Millisecond
	Streams     = 4                // transfers at once, at most
	pieceBytes  = 1 << 20          // of one append or read: a cell of a large body
	tail        = 10 * time.Second // for the transfers under way when the time is over
)

// Op is what a measurement does.
type Op string

// The two directions, as the node that measures sees them.
const (
	Write Op = "write"
	Read  Op = "read"
)

// Config describes one measurement.
type Config struct {
	Endpoint  shard.Endpoint // of the other node
	Transport string         // its name, as the Dialer said
	Pool      *shard.Pool    // one buffer of at most Streams MiB is taken from it
	Streams   int            // transfers at once: 1 to Streams; 0 is Streams
	Op        Op
	Grant     ident.ID // that the other node gave
	Size      uint64   // bytes of each shard, as granted
	Duration  time.Duration
}

// Validate returns every problem at once.
func (c *Config) Validate() error {
	const op = "shard.speed.run"
	p := []error{checkSize(op, c.Size)}
	if c.Op != Write && c.Op != Read {
		p = append(p, oerr.Errorf(op, oerr.InvalidArgument, "operation: invalid value %q; use %s or %s", c.Op, Write, Read))
	}
	if c.Duration < MinDuration || c.Duration > MaxDuration {
		p = append(p, oerr.Errorf(op, oerr.InvalidArgument, "duration: invalid value %s; use %s to %s", c.Duration, MinDuration, MaxDuration))
	}
	if c.Streams < 0 || c.Streams > Streams {
		p = append(p, oerr.Errorf(op, oerr.InvalidArgument, "streams: invalid value %d; use 1 to %d", c.Streams, Streams))
	}
	if err := errors.Join(p...); err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	return nil
}

// Result is what was measured.
type Result struct {
	Shards  uint64            // whole ones
	Took    time.Duration     // until the last of them had ended
	Carried map[string]uint64 // bytes by the transport that carried them
}

// run is one measurement under way.
type run struct {
	cfg  Config
	buf  *shard.Buf
	crcs []uint32
	want uint64 // digest
	mu   struct {
		sync.Mutex
		res Result
	}
}

// Run writes or reads the scratch shard again and again, cfg.Streams at a time, until the duration is over. Every block that
// is read is checked, as an object's are. The first error ends it.
func Run(ctx context.Context, cfg Config) (Result, error) {
	if err := cfg.Validate(); err != nil {
		return Result{}, err
	}
	if cfg.Streams == 0 {
		cfg.Streams = Streams
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.Duration+tail)
	defer cancel()
	piece := min(cfg.Size, pieceBytes)
	buf, err := cfg.Pool.Get(ctx, cfg.Streams*int(piece)) // all at once: nothing waits for memory while it holds some
	if err != nil {
		return Result{}, err
	}
	defer buf.Release()
	block := noise()
	r := &run{cfg: cfg, buf: buf, crcs: table(block, cfg.Grant, cfg.Size)}
	r.want = shard.Digest(r.crcs)
	r.mu.res.Carried = map[string]uint64{}
	r.cfg.Endpoint = shard.Counted(cfg.Endpoint, cfg.Transport, r.count)
	begun := time.Now()
	errs := make([]error, cfg.Streams)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			part := buf.B[uint64(i)*piece : uint64(i+1)*piece]
			if errs[i] = r.stream(ctx, part, block, begun.Add(cfg.Duration)); errs[i] != nil {
				cancel()
			}
		})
	}
	wg.Wait()
	r.mu.res.Took = time.Since(begun)
	return r.mu.res, cause(errs)
}

// cause is the error that ended the run: one that is not merely another's cancellation.
func cause(errs []error) error {
	var any error
	for _, err := range errs {
		if err != nil && oerr.KindOf(err) != oerr.Canceled {
			return err
		}
		if any == nil {
			any = err
		}
	}
	return any
}

func (r *run) count(transport string, bytes int, _ time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.res.Carried[transport] += uint64(bytes)
}

// stream moves one shard after the other until the time is over, one at least. part is its share of the buffer.
func (r *run) stream(ctx context.Context, part, block []byte, until time.Time) error {
	move := r.read
	if r.cfg.Op == Write {
		move = r.write
	}
	for rest := part; len(rest) > 0; {
		rest = rest[copy(rest, block):]
	}
	for first := true; first || time.Now().Before(until); first = false {
		if err := move(ctx, part); err != nil {
			return err
		}
		r.mu.Lock()
		r.mu.res.Shards++
		r.mu.Unlock()
	}
	return nil
}

func (r *run) ref() shard.Ref { return shard.Ref{Drive: ScratchDrive, Blob: r.cfg.Grant} }

func (r *run) write(ctx context.Context, part []byte) error {
	w, err := r.cfg.Endpoint.Create(ctx, shard.Spec{Ref: r.ref(), K: 1, CellSize: pieceBytes, Length: r.cfg.Size, BodyLen: r.cfg.Size, Attempt: 1})
	if err != nil {
		return err
	}
	for off := uint64(0); off < r.cfg.Size && err == nil; off += pieceBytes {
		n := min(r.cfg.Size-off, pieceBytes)
		first := off / shard.BlockSize
		err = w.Append(ctx, r.buf, part[:n], r.crcs[first:first+uint64(shard.Blocks(n))])
	}
	var ack shard.Ack
	if err == nil {
		ack, err = w.Commit(ctx)
	}
	if err == nil && ack.Digest != r.want {
		err = oerr.Errorf("shard.speed.write", oerr.Corrupt, "acknowledged digest %016x, expected %016x", ack.Digest, r.want)
	}
	if err != nil {
		w.Abort(err)
	}
	return err
}

func (r *run) read(ctx context.Context, part []byte) error {
	for off := uint64(0); off < r.cfg.Size; off += pieceBytes {
		n := min(r.cfg.Size-off, pieceBytes)
		crcs, err := r.cfg.Endpoint.Read(ctx, shard.ReadRequest{Ref: r.ref(), Offset: off, Length: n, Digest: r.want}, nil, part[:n])
		if err != nil {
			return err
		}
		if err := shard.CheckBlocks(r.cfg.Grant, 0, off/shard.BlockSize, part[:n], crcs); err != nil {
			return err
		}
	}
	return nil
}
