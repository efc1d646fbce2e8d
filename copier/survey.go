package copier

import (
	"errors"
	"slices"
	"time"
)

// maxClockSkew is the largest difference between two stores' clocks at which signatures still pass.
const maxClockSkew = 15 * time.Minute

var errCut = errors.New("the listed part of the history is too short")

// survey reads the headers that a plan needs. Each costs a request, so it starts at the newest
// version of the destination, and stops just below the anchor. Its methods return errCut if they
// need entries that were not listed.
type survey struct {
	*histories
	readHeaders func(e *entry, source bool) error
	compared    int // the index in src from which newest has compared the histories
}

func (v *survey) read(source bool, entries ...*entry) error {
	for _, e := range entries {
		if !e.read && !e.Marker {
			if err := v.readHeaders(e, source); err != nil {
				return err
			}
			e.read = true
		}
	}
	return nil
}

// readReplicas reads those entries of the source that may have come from the destination.
func (v *survey) readReplicas(entries []*entry) error {
	return v.read(true, slices.DeleteFunc(slices.Clone(entries), func(s *entry) bool { return s.local })...)
}

// all reads both histories.
func (v *survey) all() error {
	if v.srcCut || v.dstCut {
		return errCut
	}
	if len(v.dst) == 0 {
		return v.readReplicas(v.src) // there is nothing to compare
	}
	if err := v.read(false, v.dst...); err != nil {
		return err
	}
	return v.read(true, v.src...)
}

// newest reads down to the anchor. The first match may be a duplicate above newer copies, so the
// survey goes on until it meets an older version.
func (v *survey) newest() error {
	var match *entry
	at, confirmed := -1, false // at is the index of match in src
	anchored := false          // src[at] has a link that the plan cannot reject as a restore
	repeated := false          // an older entry also stands for src[at], so match may be a restore
	for _, d := range slices.Backward(v.dst) {
		if d.Marker {
			continue
		}
		if err := v.read(false, d); err != nil {
			return err
		}
		confirmed = match != nil && d.created().Before(match.created())
		if !confirmed || !match.Stamp.Names(v.src[at].Version) {
			i, err := v.findAtSource(d)
			if err != nil {
				return err
			}
			if match == nil && i >= 0 {
				match, at = d, i
			}
			if i >= 0 && i == at {
				copied := v.src[i]
				if d.Stamp.Names(copied.Version) {
					copied = d
				}
				anchored, repeated = anchored || !copied.redated(), d != match
			}
		}
		if confirmed {
			break
		}
	}
	switch v.compared = at; {
	case !anchored:
		return v.all()
	case !confirmed && v.dstCut:
		return errCut
	case !repeated && match == v.dst[len(v.dst)-1] && match.Stamp.Names(v.src[at].Version):
		return v.readReplicas(v.src[at:]) // all others that follow at the source are missing
	}
	for _, s := range v.src[at:] {
		err := v.read(true, s)
		if err == nil && s != v.src[at] && !s.Modified.Equal(s.created()) {
			_, err = v.findAtSource(s) // it may be a duplicate, which must not be sent back
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// findAtSource returns the index of d's original or of its oldest copy, or -1.
func (v *survey) findAtSource(d *entry) (int, error) {
	for i, s := range slices.Backward(v.src) {
		if s.Size == d.Size && (d.Stamp.ID == s.ID || d.Stamp.ID == CurrentID) && d.Stamp.Names(s.Version) {
			return i, nil
		}
	}
	found, earliest := -1, d.created().Add(-maxClockSkew)
	for i, s := range slices.Backward(v.src) {
		if s.Modified.Before(earliest) {
			return found, nil
		}
		if s.Size != d.Size {
			continue
		}
		if err := v.read(true, s); err != nil {
			return -1, err
		}
		if s.receivedAs(d) {
			found = i
			if s.Modified.Equal(s.created()) { // a repeat would have a later time
				return found, nil
			}
		}
	}
	if v.srcCut {
		return -1, errCut
	}
	return found, nil
}

// receivedAs reports whether e is a copy of d, or of d's original.
func (e *entry) receivedAs(d *entry) bool {
	return e.Stamped() && !e.Rewritten() && (e.Stamp.Names(d.Version) || e.Stamp.Origin == d.Stamp.Origin)
}

// version reads a version of the source and its counterpart, if either exists. Call newest first.
func (v *survey) version(id string) error {
	i := slices.IndexFunc(v.src, func(s *entry) bool { return s.ID == id })
	if i < 0 {
		if v.srcCut {
			return errCut
		}
		return nil
	}
	s := v.src[i]
	if i >= v.compared {
		return nil // newest has read any counterpart
	}
	if err := v.read(true, s); err != nil || s.customerKey {
		return err
	}
	// The counterpart usually has the same time or, in another vendor's store, is as far from the top.
	distance := func(j int) int {
		if v.dst[j].Modified.Equal(s.created()) {
			return -1
		}
		n := (len(v.dst) - j) - (len(v.src) - i)
		return max(n, -n)
	}
	var candidates []int
	for j, d := range v.dst {
		if !d.Marker && d.Size == s.Size {
			candidates = append(candidates, j)
		}
	}
	slices.SortStableFunc(candidates, func(a, b int) int { return distance(a) - distance(b) })
	for _, j := range candidates {
		d := v.dst[j]
		if err := v.read(false, d); err != nil || d.Stamp.Names(s.Version) {
			return err
		}
		if s.receivedAs(d) && s.Modified.Equal(s.created()) {
			return nil
		}
	}
	return v.all()
}

// changes reads what is needed to copy new versions, and to update those with these IDs.
func (v *survey) changes(ids []string) error {
	err := v.newest()
	for i := 0; i < len(ids) && err == nil; i++ {
		err = v.version(ids[i])
	}
	return err
}
