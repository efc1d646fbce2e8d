package metadata

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/ident"
	"objstore/metadata/host"
)

// pebbleStore is a host.ReadWriter over an indexed batch of a real Pebble in memory.
type pebbleStore struct {
	db *pebble.DB
	b  *pebble.Batch
}

func newPebbleStore(tb testing.TB) *pebbleStore {
	opts := &pebble.Options{FS: vfs.NewMem(), DisableWAL: true, Logger: quiet{}, FormatMajorVersion: pebble.FormatValueSeparation, MemTableSize: 16 << 20}
	opts.CacheSize = 128 << 20 // memtables are charged to it, and would fill the default one
	for i := range opts.Levels {
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(10) // apply looks for many rows that are not there
	}
	db, err := pebble.Open("state", opts)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := db.Close(); err != nil {
			tb.Error(err)
		}
	})
	return &pebbleStore{db: db, b: db.NewIndexedBatch()}
}

type quiet struct{}

func (quiet) Infof(string, ...any)      {}
func (quiet) Errorf(string, ...any)     {}
func (quiet) Fatalf(f string, a ...any) { panic(f) }

func (s *pebbleStore) commit(tb testing.TB) {
	if err := s.b.Commit(pebble.NoSync); err != nil {
		tb.Fatal(err)
	}
	s.b = s.db.NewIndexedBatch()
}

// get copies; a host may keep the closer until the next write instead.
func get(r pebble.Reader, key []byte) ([]byte, bool, error) {
	v, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	v = append([]byte{}, v...)
	return v, true, closer.Close()
}

func (s *pebbleStore) Get(key []byte) ([]byte, bool, error) { return get(s.b, key) }
func (s *pebbleStore) Set(key, value []byte) error          { return s.b.Set(key, value, nil) }
func (s *pebbleStore) Delete(key []byte) error              { return s.b.Delete(key, nil) }
func (s *pebbleStore) DeleteRange(l, u []byte) error        { return s.b.DeleteRange(l, u, nil) }
func (s *pebbleStore) Iter(l, u []byte) (host.Iterator, error) {
	return pebbleIter(s.b, l, u)
}

func pebbleIter(r pebble.Reader, l, u []byte) (host.Iterator, error) {
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: l, UpperBound: u})
	return &pebbleIterator{Iterator: it}, err
}

// pebbleIterator stands before its first row, which a new Pebble iterator does not.
type pebbleIterator struct {
	*pebble.Iterator
	placed bool
}

func (it *pebbleIterator) Next() bool {
	if !it.placed {
		it.placed = true
		return it.First()
	}
	return it.Iterator.Next()
}

func (it *pebbleIterator) SeekGE(key []byte) bool {
	it.placed = true
	return it.Iterator.SeekGE(key)
}

// pebbleView reads what is committed, without a batch.
type pebbleView struct{ db *pebble.DB }

func (v pebbleView) Get(key []byte) ([]byte, bool, error)    { return get(v.db, key) }
func (v pebbleView) Iter(l, u []byte) (host.Iterator, error) { return pebbleIter(v.db, l, u) }
func (s *pebbleStore) dump(tb testing.TB) map[string]string {
	out := map[string]string{}
	it, err := s.Iter([]byte{0}, []byte{0xff})
	if err != nil {
		tb.Fatal(err)
	}
	for it.Next() {
		out[string(it.Key())] = string(it.Value())
	}
	if err := it.Close(); err != nil {
		tb.Fatal(err)
	}
	return out
}

// testID makes a recognisable identifier.
func testID(kind byte, n int) ident.ID {
	return ident.ID{kind, byte(n >> 16), byte(n >> 8), byte(n), 0xee}
}
