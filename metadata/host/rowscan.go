package host

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// scanIteratorBytes is how much a rowScan reads through one iterator.
const scanIteratorBytes = 1 << 20

// errRowsReplaced ends a scan of a group that has installed a snapshot since the scan began.
var errRowsReplaced = oerr.Errorf("host.scan", oerr.Unavailable, "a snapshot has replaced the rows")

// rowScan reads a group's rows as they were when it was made. It may live for hours. An iterator would keep every table
// and memtable of that moment alive, so it holds a Pebble snapshot instead and replaces its iterator often.
type rowScan struct {
	snapshot *pebble.Snapshot
	group    ident.Group
	// An install removes rows from Pebble snapshots too, though not from open iterators.
	installs    *atomic.Uint64
	installedAt uint64

	it    *pebble.Iterator // nil before the first row
	from  []byte           // full key at which the next iterator begins
	bytes int              // read through it
	err   error
	// The current row, without the group's prefix. It is valid until the next call of next.
	key, value []byte
}

// scan returns the group's rows from a key on. The caller closes it.
func (s *stateStore) scan(g ident.Group, from []byte) *rowScan {
	installs := s.installCount(g)
	at := installs.Load() // before the snapshot is taken
	return &rowScan{snapshot: s.db.NewSnapshot(), group: g, installs: installs, installedAt: at, from: append(prefix(g, stateRow), from...)}
}

// installCount returns the group's counter, which rises before and after each install.
func (s *stateStore) installCount(g ident.Group) *atomic.Uint64 {
	n, _ := s.installs.LoadOrStore(g, new(atomic.Uint64))
	return n.(*atomic.Uint64)
}

// next moves to the next row. It returns false at the end or on an error, which is then in s.err.
func (s *rowScan) next() bool {
	if s.err != nil {
		return false
	}
	var ok bool
	if s.it != nil && s.bytes < scanIteratorBytes {
		ok = s.it.Next()
	} else if s.err = s.reopen(); s.err != nil {
		return false
	} else {
		ok = s.it.First()
	}
	if !ok {
		s.err = s.it.Error()
		return false
	}
	s.key = s.it.Key()[prefixLen:]
	s.value, s.err = s.it.ValueAndErr()
	s.bytes += len(s.key) + len(s.value)
	return s.err == nil
}

// reopen replaces the iterator by one that begins after the current row.
func (s *rowScan) reopen() (err error) {
	if s.it != nil {
		s.from = append(append(prefix(s.group, stateRow), s.key...), 0)
		err = s.it.Close()
		s.it = nil
		s.bytes = 0
	}
	if err == nil {
		s.it, err = s.snapshot.NewIter(&pebble.IterOptions{LowerBound: s.from, UpperBound: groupEnd(s.group)})
	}
	if err != nil {
		return fmt.Errorf("state store: %w", err)
	}
	if s.installs.Load() != s.installedAt || s.installedAt%2 == 1 { // odd: an install was under way
		return errRowsReplaced
	}
	return nil
}

func (s *rowScan) close() error {
	var err error
	if s.it != nil {
		err = s.it.Close()
	}
	return errors.Join(err, s.snapshot.Close())
}
