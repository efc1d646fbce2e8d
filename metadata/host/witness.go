package host

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"objstore/internal/ident"
)

// A snapshot copies wrong rows as faithfully as right ones. If a leader with a wrong row fills a new
// replica, the two are a majority of three, and the hash comparison would stop the healthy third.
//
// So a replica that was filled by a snapshot is an unverified copy, and says so in its hash reports.
// A hash is verified only if two voters that are not such copies have it, or if no voter differs.
// A copy becomes a witness like any other once verified hashes have matched all its rows.
//
// The second case lets a group that was refilled from its one good replica verify its copies. The
// leader starts the comparison as soon as it has sent the snapshot. A copy votes meanwhile, because a
// full pass over a large group takes days, during which the group would lack a voter.

// copyMark is the state of an unverified copy. The state store only records that it is one.
type copyMark struct {
	after uint64 // hashes up to this index may be of the rows that the snapshot replaced
	upTo  []byte // verified hashes have matched all rows before this key
}

// verifies reports whether the reports for one check prove that hash is right.
func (r *replica) verifies(reports map[uint64]hashReport, hash uint64) bool {
	same, witnesses := 0, 0
	for _, rep := range reports {
		if rep.hash != hash {
			continue
		}
		same++
		if !rep.copied {
			witnesses++
		}
	}
	return same >= r.voters() || (same > r.voters()/2 && witnesses >= 2)
}

// rangeVerified is told that one of the replica's own hashes equals the verified one.
func (c *core) rangeVerified(r *replica, own hashResult) {
	m := r.copied
	// With held writes, another snapshot is about to replace the rows.
	if m == nil || len(r.held) > 0 || own.index <= m.after || bytes.Compare(own.from, m.upTo) > 0 {
		return
	}
	if own.next == nil {
		r.copied = nil
		c.out.applies = append(c.out.applies, &applyTask{r: r, verified: true})
	} else if bytes.Compare(own.next, m.upTo) > 0 {
		m.upTo = own.next
	}
}

// copyMark returns nil unless the group's rows are an unverified copy.
func (s *stateStore) copyMark(g ident.Group) (*copyMark, error) {
	_, c, err := s.db.Get(copyMarkKey(g))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("state store: %w", err)
	}
	return &copyMark{}, c.Close()
}

// clearCopyMark is not synced: after a crash, the next pass verifies the rows again.
func (s *stateStore) clearCopyMark(g ident.Group) error {
	b := s.db.NewBatch()
	err := b.Delete(copyMarkKey(g), nil)
	if err == nil {
		err = s.commit(b)
	}
	if err = errors.Join(err, b.Close()); err != nil {
		return fmt.Errorf("state store: %w", err)
	}
	return nil
}
