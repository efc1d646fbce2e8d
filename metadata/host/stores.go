package host

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// The two Pebbles and the staging folder of a metadata drive, under Config.Dir.
const (
	logFolder   = "log"
	stateFolder = "state"
	stageFolder = "staging"

	storeFormat = 1

	// fileCacheShards replaces Pebble's default of one shard per core, which leaves few open files to each on a large machine.
	fileCacheShards = 4

	// pebbleFormat is pinned: Pebble upgrades a store irreversibly when it is opened with a newer format.
	pebbleFormat = pebble.FormatValueSeparation
)

// stores is both Pebbles of a drive.
type stores struct {
	fs       *guardFS
	floor    *compactionFloor // under fs
	log      *logStore
	state    *stateStore
	stageDir string
	cache    *pebble.Cache
	readOnly bool

	// These are nil unless the state store shares its open tables with other hosts.
	fileCache *pebble.FileCache
	closing   *closingFS
}

// storeHooks is what the stores tell the host.
type storeHooks struct {
	flushed func() // the state store has flushed; must not block
}

// NewCache returns a block cache for a number of hosts with these limits. The caller calls Unref when it has opened them.
//
// Pebble charges memtables to the cache, so the cache has room for the two that each store always holds: the active one
// and the one kept for reuse. A store whose flushes lag holds up to two more, which displace blocks until it catches up.
func NewCache(l Limits, hosts int) *pebble.Cache {
	l.setDefaults()
	return pebble.NewCache(int64(hosts) * (l.BlockCache + 2*int64(l.LogMemTable+l.StateMemTable)))
}

func openStores(cfg *Config, hooks storeHooks) (s *stores, err error) {
	floor := &compactionFloor{FS: cfg.FS, dir: cfg.Dir, limit: cfg.Limits.LogMemTable + cfg.Limits.StateMemTable}
	s = &stores{fs: newGuardFS(floor), floor: floor, cache: cfg.Cache, readOnly: cfg.readOnly}
	if s.cache == nil {
		s.cache = NewCache(cfg.Limits, 1)
	} else {
		s.cache.Ref()
	}
	if cfg.FileCache != nil {
		s.fileCache, s.closing = cfg.FileCache, newClosingFS(s.fs)
		s.fileCache.Ref()
	}
	defer func() {
		if err != nil {
			s.abandon(err)
		}
	}()
	join := cfg.FS.PathJoin
	s.stageDir = join(cfg.Dir, stageFolder)
	if !s.readOnly {
		if err := makeFolders(cfg, s.stageDir); err != nil {
			return s, err
		}
	}
	logOpts := pebbleOptions(s.cache, cfg.Limits)
	logOpts.ReadOnly = s.readOnly
	logOpts.MemTableSize = cfg.Limits.LogMemTable
	for i := range logOpts.Levels {
		// Entries are mostly inline bodies and live for seconds: compressing them is wasted.
		logOpts.Levels[i].Compression = func() *sstable.CompressionProfile { return sstable.NoCompression }
		logOpts.Levels[i].BlockSize = 64 << 10 // entries are read in runs
	}
	db, err := openPebble(join(cfg.Dir, logFolder), logOpts, s.fs, cfg.OnEvent)
	if err != nil {
		return s, fmt.Errorf("host: open log store: %w", err)
	}
	s.log = &logStore{db: db, fs: s.fs, cacheLm: cfg.Limits.EntryCache}
	if err := s.checkFormat(); err != nil { // first: a newer format may have a state store that looks damaged
		return s, err
	}
	stateOpts := pebbleOptions(s.cache, cfg.Limits)
	stateOpts.ReadOnly = s.readOnly
	stateOpts.MemTableSize = cfg.Limits.StateMemTable
	stateOpts.DisableWAL = true
	stateOpts.MaxOpenFiles = cfg.Limits.OpenTables
	if s.fileCache != nil {
		stateOpts.FileCache, stateOpts.FS = s.fileCache, s.closing
	}
	for i := range stateOpts.Levels {
		if i > 0 {
			stateOpts.TargetFileSizes[i] = stateTableBytes
		}
		stateOpts.Levels[i].FilterPolicy = bloom.FilterPolicy(10) // most lookups of apply are for rows that are not there
		if i < len(stateOpts.Levels)-1 {
			stateOpts.Levels[i].Compression = func() *sstable.CompressionProfile { return sstable.NoCompression }
		}
	}
	state := &stateStore{fs: s.fs}
	var flushing uint64 // Pebble runs one flush at a time
	stateOpts.EventListener.FlushBegin = func(pebble.FlushInfo) { flushing = state.unflushed.Load() }
	stateOpts.EventListener.FlushEnd = func(i pebble.FlushInfo) {
		if !shortage(i.Err) {
			state.unflushed.Add(-flushing)
		}
		if i.Err == nil && hooks.flushed != nil {
			hooks.flushed()
		}
	}
	if db, err = openPebble(join(cfg.Dir, stateFolder), stateOpts, s.fs, cfg.OnEvent); err != nil {
		return s, fmt.Errorf("host: open state store: %w", err)
	}
	stateOpts.EnsureDefaults()
	state.db, state.tableOptions = db, stateOpts.MakeWriterOptions(len(stateOpts.Levels)-1, db.TableFormat())
	s.state = state
	return s, s.fs.err()
}

// makeFolders makes all folders durable (Pebble syncs what is in its folder, not the folder's own name) and empties
// the staging folder of what a crash left there.
func makeFolders(cfg *Config, stage string) error {
	for _, d := range []string{cfg.FS.PathJoin(cfg.Dir, logFolder), cfg.FS.PathJoin(cfg.Dir, stateFolder), stage} {
		if err := cfg.FS.MkdirAll(d, 0o700); err != nil {
			return fmt.Errorf("host: %w", err)
		}
	}
	for _, d := range []string{cfg.Dir, cfg.FS.PathDir(cfg.Dir)} {
		f, err := cfg.FS.OpenDir(d)
		if err != nil {
			return fmt.Errorf("host: %w", err)
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return fmt.Errorf("host: sync folder %s: %w", d, err)
		}
	}
	return emptyFolder(cfg, stage)
}

func emptyFolder(cfg *Config, dir string) error {
	names, err := cfg.FS.List(dir)
	if err != nil {
		return fmt.Errorf("host: %w", err)
	}
	for _, n := range names {
		if err := cfg.FS.Remove(cfg.FS.PathJoin(dir, n)); err != nil {
			return fmt.Errorf("host: %w", err)
		}
	}
	return nil
}

// checkFormat refuses a log store of another format; a new one is marked.
func (s *stores) checkFormat() error {
	key := prefix(formatGroup, 0)
	v, err := s.log.get(key)
	if err != nil {
		return err
	}
	if v == nil && s.readOnly {
		return nil
	}
	if v == nil {
		if err := s.fs.check(s.log.db.Set(key, []byte{storeFormat}, pebble.Sync)); err != nil {
			return fmt.Errorf("host: log store: %w", err)
		}
		return nil
	}
	if len(v) != 1 || v[0] != storeFormat {
		return oerr.Errorf("host.open", oerr.InvalidArgument, "log store has format %x, expected %d", v, storeFormat)
	}
	return nil
}

// groups reads which replicas the drive has or had.
func (s *stores) groups() (map[ident.Group]identity, error) {
	out := make(map[ident.Group]identity)
	it, err := s.log.db.NewIter(&pebble.IterOptions{UpperBound: prefix(formatGroup, 0)})
	if err != nil {
		return nil, fmt.Errorf("host: log store: %w", err)
	}
	for ok := it.First(); ok; {
		k := it.Key()
		if len(k) < prefixLen {
			return nil, errors.Join(corrupt("log key", k, "group and kind"), it.Close())
		}
		g := ident.Group(uint32(k[0])<<24 | uint32(k[1])<<16 | uint32(k[2])<<8 | uint32(k[3]))
		if k[4] == logIdentity {
			id, err := decodeIdentity(it.Value())
			if err != nil {
				return nil, errors.Join(err, it.Close())
			}
			out[g] = id
		}
		ok = it.SeekGE(groupEnd(g))
	}
	return out, s.fs.check(it.Close())
}

// create makes an empty or bootstrapped replica. The state comes first: what has no identity row does not exist yet.
func (s *stores) create(g ident.Group, id uint64, meta *appliedMeta) error {
	if err := s.state.put(g, meta); err != nil {
		return err
	}
	return s.createLog(g, id, meta)
}

// createLog replaces the group's log and identity by those of a new replica, in one synced write.
func (s *stores) createLog(g ident.Group, id uint64, meta *appliedMeta) error {
	b := s.log.db.NewBatch()
	defer b.Close()
	err := errors.Join(
		b.DeleteRange(prefix(g, 0), groupEnd(g), nil),
		b.Set(prefix(g, logIdentity), identity{replica: id}.encode(), nil))
	if meta != nil {
		hs := hardState{term: meta.term, commit: meta.index}
		err = errors.Join(err, b.Set(prefix(g, logHard), hs.encode(nil), nil), b.Set(prefix(g, logTrunc), meta.entryID.encode(nil), nil))
	}
	if err == nil {
		err = s.fs.check(b.Commit(pebble.Sync))
	}
	if err != nil {
		return fmt.Errorf("host: log store: %w", err)
	}
	return nil
}

// destroy removes a replica for ever. The mark comes first, so that a crash cannot bring it back half.
func (s *stores) destroy(g ident.Group, id uint64) error {
	b := s.log.db.NewBatch()
	defer b.Close()
	err := errors.Join(
		b.DeleteRange(prefix(g, 0), groupEnd(g), nil),
		b.Set(prefix(g, logIdentity), identity{replica: id, destroyed: true}.encode(), nil))
	if err == nil {
		err = s.fs.check(b.Commit(pebble.Sync))
	}
	if err != nil {
		return fmt.Errorf("host: log store: %w", err)
	}
	if _, err := s.log.db.AsyncFlush(); s.fs.check(err) != nil { // Pebble frees the entries' tables only after a flush
		return fmt.Errorf("host: log store: %w", s.fs.err())
	}
	return s.state.put(g, nil)
}

// close flushes the state, so that the next start has little to replay. It returns the stores' failure, if they have one.
func (s *stores) close() error {
	var err error
	if s.state != nil {
		if !s.readOnly {
			err = s.state.flush()
		}
		s.state.compactor.close()
		err = errors.Join(err, s.state.views.invalidate(), s.state.db.Close())
	}
	if s.log != nil {
		err = errors.Join(err, s.log.db.Close())
	}
	if s.fileCache != nil {
		s.closing.wait(0)
		s.fileCache.Unref()
	}
	s.cache.Unref()
	s.fs.unlock()
	return s.fs.check(err)
}

// abandon closes stores that could not be opened, without writing to them any more. It gives up on a Pebble that hangs.
func (s *stores) abandon(cause error) {
	s.fs.fail(cause)
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		_ = s.close() // the cause
	}()
	if !within(closeFlushTimeout, closed) {
		s.fs.unlockSoon()
	}
}
