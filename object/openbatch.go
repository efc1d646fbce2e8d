package object

import (
	"context"
	"io"

	"objstore/internal/oerr"
	"objstore/metadata"
)

// BatchEntry names one version for OpenBatch, and the bytes of it that may be read.
type BatchEntry struct {
	Key     string
	Version metadata.VersionID // zero for the current version
	// The range may reach past the object's end. A negative Length means to the end.
	Offset, Length int64
}

// BatchResult is the outcome of one entry's lookup.
type BatchResult struct {
	Version *metadata.Version // nil if Err is set. Entries may share it, so do not change it.
	Err     error             // as from OpenVersion
}

// BatchRange is a run of body bytes inside the range and the object of a successful entry.
type BatchRange struct {
	Entry          int // index into Batch.Results
	Offset, Length int64
}

// Batch is a list of objects opened for reading. Close it.
type Batch struct {
	Results []BatchResult // in the order of the entries
	// WriteRanges writes the ranges to w in order, with nothing between them. In other respects it is
	// like Object.WriteRange, but it never uses direct placement.
	WriteRanges func(ctx context.Context, w io.Writer, ranges []BatchRange) error
	Close       func()
}

// OpenBatch is OpenVersion for many entries of one bucket. Each lookup is linearizable, but the batch
// is not a snapshot. An error that concerns only one entry is that entry's result.
func (e *Engine) OpenBatch(ctx context.Context, bucket string, entries []BatchEntry, withBody bool) (*Batch, error) {
	objects := make([]*Object, len(entries))
	b := &Batch{Results: make([]BatchResult, len(entries))}
	b.Close = func() {
		for _, o := range objects {
			if o != nil {
				o.Close()
			}
		}
	}
	for i, entry := range entries {
		o, err := e.OpenVersion(ctx, bucket, entry.Key, entry.Version, withBody, metadata.PartSelection{})
		switch {
		case err == nil:
			objects[i], b.Results[i].Version = o, &o.Version
		case oerr.Is(err, oerr.NoSuchKey), oerr.Is(err, oerr.NoSuchVersion), oerr.Is(err, oerr.IsDeleteMarker):
			b.Results[i].Err = err
		default:
			b.Close()
			return nil, err
		}
	}
	b.WriteRanges = func(ctx context.Context, w io.Writer, ranges []BatchRange) error {
		for _, r := range ranges {
			if err := objects[r.Entry].WriteRange(ctx, struct{ io.Writer }{w}, r.Offset, r.Length); err != nil {
				return err
			}
		}
		return nil
	}
	return b, nil
}
