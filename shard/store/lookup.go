package store

import "context"

// find returns a shard's row.
//
// A lookup that finds its block in the index's cache takes 0.4 µs; to hand it to another goroutine takes 2 µs more, where a
// read of 64 KiB from the page cache takes 5 (2 cores, December 2026). So it runs on the caller's goroutine until something
// has waited for the drive for slowAfter. From then on callers leave at their deadline, whatever the drive does; only
// lookups that needed the drive before that have to wait for it.
func (d *drive) find(ctx context.Context, key rowKey) (row, bool, error) {
	if !d.slow() {
		return d.index.get(key)
	}
	type found struct {
		row row
		ok  bool
	}
	f, err := onDevice(ctx, d, d.lookups, func() (f found, err error) {
		f.row, f.ok, err = d.index.get(key)
		return f, err
	}, nil)
	return f.row, f.ok, err
}

// slow says that something has waited for the drive for longer than it should.
func (d *drive) slow() bool {
	return d.index.fs.reads.older(slowAfter) > 0 || d.reads.older(slowAfter) > 0 || d.oldestWrite() > slowAfter
}

type listed struct {
	key rowKey
	row row
}

// page returns up to n rows after the given key.
func (d *drive) page(ctx context.Context, after *rowKey, n int) ([]listed, error) {
	return onDevice(ctx, d, d.lookups, func() (rows []listed, err error) {
		err = d.index.shards(after, func(k rowKey, r row) bool {
			rows = append(rows, listed{k, r})
			return len(rows) < n
		})
		return rows, err
	}, nil)
}
