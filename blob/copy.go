package blob

import (
	"context"
	"time"

	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// Copy writes one shard of an existing blob to a drive: for a move, for a repair, or for a write
// whose slot has moved before its commit. Its source may be a drive or a reconstruction.
//
// Invariant: the drive is not touched before there is something to write, and the copy is committed
// only if it has the blob's digest. A shard that cannot be copied therefore stays as it was.
type Copy struct {
	Blob    *metadata.Blob
	Spec    shard.Spec // of the new copy
	To      shard.Endpoint
	Timeout time.Duration // of the creation, of each append, and of the commit
	Span    int64         // bytes of each Read, a multiple of shard.BlockSize
	// Read returns a buffer that begins with the verified bytes [off, off+n) of the shard. The
	// copy holds no other buffer while it calls Read, and releases this one.
	Read func(ctx context.Context, off int64, n int) (*shard.Buf, error)

	// Run sets these.
	Mismatch  bool  // the source's blocks were good, but they are not the blob's
	Sealing   bool  // the commit was begun, so the copy may exist even after an error
	TargetErr error // the error, if it came from the drive that was written to
}

// Run makes the copy, and replaces an older one on that drive.
func (c *Copy) Run(ctx context.Context) (err error) {
	c.Mismatch = false
	c.Sealing = false
	c.TargetErr = nil
	spec := c.Spec
	length := int64(c.Spec.Length)
	span := c.Span
	spec.Attempt, spec.Repair = 2, true
	if length <= shard.SegmentLimit { // its writer may keep each buffer until the commit
		span = length
	}
	life, kill := context.WithCancel(ctx) // of the writer, which lasts as long as the copy progresses
	defer kill()
	var w shard.Writer
	defer func() {
		if err != nil && w != nil {
			w.Abort(err)
		}
	}()
	crcs := make([]uint32, 0, shard.Blocks(spec.Length))
	for off := int64(0); off < length; off += span {
		n, first := int(min(span, length-off)), len(crcs)
		buf, err := c.Read(ctx, off, n)
		if err != nil {
			return err
		}
		crcs = shard.AppendCRCs(crcs, spec.Blob, spec.Index, uint64(first), buf.B[:n])
		if w == nil {
			w, c.TargetErr = c.create(life, kill, spec)
		}
		if w != nil {
			call, cancel := context.WithTimeout(ctx, c.Timeout)
			c.TargetErr = w.AppendChecked(call, buf, buf.B[:n], crcs[first:])
			cancel()
		}
		buf.Release()
		if c.TargetErr != nil {
			return oerr.Wrap("blob.copy", c.TargetErr)
		}
	}
	if got, want := shard.Digest(crcs), c.Blob.Digests[spec.Index]; got != want {
		c.Mismatch = true
		return oerr.Errorf("blob.copy", oerr.Corrupt,
			"shard %s.%d was made with digest %016x, the commit says %016x",
			spec.Blob, spec.Index, got, want)
	}
	call, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	c.Sealing = true
	ack, err := w.Commit(call)
	if err == nil {
		err = CheckAck(c.Blob, spec.Ref, ack)
	}
	c.TargetErr = err
	return oerr.Wrap("blob.copy", err)
}

// create opens the writer, or calls kill to end life after Timeout.
func (c *Copy) create(life context.Context, kill func(), spec shard.Spec) (shard.Writer, error) {
	timer := time.AfterFunc(c.Timeout, kill)
	w, err := c.To.Create(life, spec)
	inTime := timer.Stop()
	switch {
	case err == nil:
		return w, nil
	case inTime:
		return nil, err
	}
	return nil, oerr.Errorf("blob.copy", oerr.DeadlineExceeded,
		"drive %d did not begin the shard within %s", spec.Drive, c.Timeout)
}

// From makes a copy on one drive the source of c. get returns a buffer of n bytes.
func (c *Copy) From(ep shard.Endpoint, ref shard.Ref, get func(ctx context.Context, n int) (*Buffer, error)) {
	c.Read = func(ctx context.Context, off int64, n int) (*shard.Buf, error) {
		buf, err := get(ctx, n)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		req := shard.ReadRequest{Ref: ref, Offset: uint64(off), Length: uint64(n),
			Digest: c.Blob.Digests[ref.Index]}
		if err := ep.ReadChecked(ctx, req, nil, buf.B); err != nil {
			buf.Release()
			return nil, err
		}
		return buf.Buf, nil
	}
}

// CheckAck verifies that the right drive has acknowledged the bytes that were encoded.
func CheckAck(b *metadata.Blob, ref shard.Ref, ack shard.Ack) error {
	if want := b.Digests[ref.Index]; ack.Drive != ref.Drive || ack.Digest != want {
		return oerr.Errorf("blob.write", oerr.Corrupt,
			"shard %s.%d: drive %d acknowledged digest %016x, expected drive %d and %016x",
			b.ID, ref.Index, ack.Drive, ack.Digest, ref.Drive, want)
	}
	return nil
}
