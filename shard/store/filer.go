package store

import (
	"path/filepath"
	"sync"

	"objstore/internal/oerr"
)

// filer ends what the committer began for shard files: one goroutine takes every file that is to be replaced or unlinked,
// syncs each directory once, sets the rows and answers everybody. Its queue holds claims, so it is as bounded as those.
type filer struct {
	d    *drive
	busy stopwatch // of the batch in flight
	wake chan struct{}
	mu   struct {
		sync.Mutex
		seals   []*fileWriter
		unlinks []*deletion
		stop    bool
	}
}

func newFiler(d *drive) *filer { return &filer{d: d, wake: make(chan struct{}, 1)} }

func (f *filer) signal() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// seal takes over a file whose data is durable.
func (f *filer) seal(w *fileWriter) {
	f.mu.Lock()
	f.mu.seals = append(f.mu.seals, w)
	f.mu.Unlock()
	f.signal()
}

// unlink takes over a file whose row is gone, durably.
func (f *filer) unlink(x *deletion) {
	f.mu.Lock()
	f.mu.unlinks = append(f.mu.unlinks, x)
	f.mu.Unlock()
	f.signal()
}

// stop ends the goroutine once its queue is empty; nothing may be queued afterwards.
func (f *filer) stop() {
	f.mu.Lock()
	f.mu.stop = true
	f.mu.Unlock()
	f.signal()
}

func (f *filer) run() {
	defer f.d.wg.Done()
	for {
		f.mu.Lock()
		seals, unlinks, stop := f.mu.seals, f.mu.unlinks, f.mu.stop
		f.mu.seals, f.mu.unlinks = nil, nil
		f.mu.Unlock()
		if len(seals)+len(unlinks) == 0 {
			if stop {
				return
			}
			<-f.wake
			continue
		}
		f.busy.start()
		err := f.batch(seals, unlinks)
		f.busy.stop()
		for _, w := range seals {
			w.finish(err)
		}
		for _, x := range unlinks {
			x.finish(err)
		}
	}
}

// batch makes the names durable and then sets the rows. Calls may be concurrent: each holds the claims of its shards.
func (f *filer) batch(seals []*fileWriter, unlinks []*deletion) error {
	d := f.d
	if cause := d.fenceCause(); cause != nil {
		return oerr.E("store.seal", oerr.DriveFenced, cause)
	}
	dirs := map[string]bool{}
	for _, x := range unlinks {
		path := shardPath(d.cfg.Path, x.key)
		if err := d.fs.Remove(path); err != nil && !isNotExist(err) {
			return d.writeFailed("store.unlink", err)
		}
		dirs[filepath.Dir(path)] = true
	}
	changes := make([]change, 0, len(seals))
	var size int64
	for _, w := range seals {
		dirs[filepath.Dir(w.path)] = true
		changes = append(changes, change{key: w.key, old: w.old, new: &w.row})
		size += w.size
	}
	for dir := range dirs {
		if err := d.met.timeSync(func() error { return d.fs.SyncDir(dir) }); err != nil {
			return d.syncFailed("store.seal", err)
		}
	}
	if err := d.vanished(d.root); err != nil {
		return d.syncFailed("store.seal", err)
	}
	if len(unlinks) > 0 {
		d.space.refresh()
	}
	if len(changes) == 0 {
		return nil
	}
	if _, err := d.index.apply(changes, nil); err != nil {
		return d.syncFailed("store.seal", err)
	}
	for _, w := range seals {
		if w.old != nil { // readers of the replaced file open the new one from here on
			d.fds.forget(fdKey{shard: w.key})
		}
	}
	d.stored(size)
	return nil
}
