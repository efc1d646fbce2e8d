package lossreport

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/base/parallel"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/shard"
)

const (
	maxCalls  = 32 // at once
	attempts  = 3  // of one call
	callPause = 300 * time.Millisecond
)

// entry is a shard on a drive, or a row of a metadata group.
type entry struct {
	blob ident.ID
	from *list
	// Of a shard. A torn one has no digest.
	index  uint8
	sealed bool
	digest uint64
	// Of a row; nil for garbage.
	record *metadata.BlobRef
}

// list is the entries of one drive or group, in blob order.
type list struct {
	drive *cluster.Drive // nil for a group
	group ident.Group
	// fetch returns the page after last, which is nil at first, and whether more may follow.
	fetch func(ctx context.Context, last *entry) (page []entry, more bool, err error)

	buffer []entry
	last   *entry
	ended  bool
	err    atomic.Pointer[error] // the first failure; the list then counts as not checked
}

func (l *list) fail(err error) { l.err.CompareAndSwap(nil, &err) }

func (l *list) failure() error {
	if err := l.err.Load(); err != nil {
		return *err
	}
	return nil
}

// blob is everything that is known of one blob.
type blob struct {
	id      ident.ID
	record  *metadata.BlobRef
	group   ident.Group // of the record
	garbage bool
	shards  []entry
}

// merge joins the lists of all drives and metadata groups.
type merge struct {
	lists    []*list
	drives   map[ident.Drive]*list
	groups   map[ident.Group]*list
	pageSize int
}

// gone reports whether a drive is known to be lost. Its shards are absent, not unknown.
func gone(v *cluster.View, d *cluster.Drive) bool {
	return d.State == cluster.DriveRemoved || v.Excluded(d.Node) || slices.Contains(v.Recovery.LostDrives, d.UUID)
}

func (s *Service) newMerge(v *cluster.View) *merge {
	m := &merge{drives: map[ident.Drive]*list{}, groups: map[ident.Group]*list{}, pageSize: s.pageSize}
	for _, g := range slices.Sorted(maps.Keys(v.Groups)) {
		if g != 0 {
			m.groups[g] = s.groupList(g)
			m.lists = append(m.lists, m.groups[g])
		}
	}
	for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
		if !gone(v, v.Drives[id]) {
			m.drives[id] = s.driveList(v.Drives[id])
			m.lists = append(m.lists, m.drives[id])
		}
	}
	return m
}

func (s *Service) groupList(g ident.Group) *list {
	l := &list{group: g}
	l.fetch = func(ctx context.Context, last *entry) ([]entry, bool, error) {
		q := &metadata.Query{Op: metadata.QueryBlobOrder, Max: s.pageSize}
		if last != nil {
			q.After = string(last.blob[:])
		}
		a, err := s.router.GroupQuery(ctx, g, q)
		if err != nil {
			return nil, false, err
		}
		var page []entry
		for i := range a.Blobs {
			page = append(page, entry{blob: a.Blobs[i].Blob.ID, from: l, record: &a.Blobs[i]})
		}
		for i := range a.Garbage {
			page = append(page, entry{blob: a.Garbage[i].Blob.ID, from: l})
		}
		slices.SortFunc(page, func(a, b entry) int { return a.blob.Compare(b.blob) })
		return page, a.Truncated, nil
	}
	return l
}

func (s *Service) driveList(d *cluster.Drive) *list {
	l := &list{drive: d}
	l.fetch = func(ctx context.Context, last *entry) ([]entry, bool, error) {
		if last == nil {
			last = &entry{}
		}
		endpoint, _ := s.dialer.Endpoint(d.Node, 0)
		infos, err := endpoint.List(ctx, d.ID, last.blob, last.index, s.pageSize)
		page := make([]entry, len(infos))
		for i := range infos {
			page[i] = entry{blob: infos[i].Blob, from: l, index: infos[i].Index, sealed: infos[i].State == shard.StateOK, digest: infos[i].Digest}
		}
		return page, len(page) > 0, err
	}
	return l
}

// try runs one call under a deadline, and repeats it after a passing failure.
func try(ctx context.Context, call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		callCtx, cancel := context.WithTimeout(ctx, callTimeout)
		err := call(callCtx)
		cancel()
		if err == nil || attempt == attempts || !retry.Transient(err) || !retry.Pause(ctx, callPause) {
			return err
		}
	}
}

// fill reads pages until the buffer holds half a page and more than one lineage, or the list has ended.
func (l *list) fill(ctx context.Context, pageSize int) {
	for !l.ended && (len(l.buffer) <= pageSize/2 || metadata.Lineage(l.buffer[0].blob) == metadata.Lineage(l.last.blob)) {
		var page []entry
		var more bool
		err := try(ctx, func(ctx context.Context) (err error) {
			page, more, err = l.fetch(ctx, l.last)
			return err
		})
		l.ended = err != nil || !more || len(page) == 0
		if err != nil {
			l.fail(err)
		} else if len(page) > 0 {
			l.buffer, l.last = append(l.buffer, page...), new(page[len(page)-1])
		}
	}
}

// next returns the next window of blobs in order, each with all its entries and all its other
// generations. It is empty at the end.
func (m *merge) next(ctx context.Context) ([]*blob, error) {
	parallel.For(len(m.lists), maxCalls, func(i int) { m.lists[i].fill(ctx, m.pageSize) })
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	// A drive can have several shards of a blob, so even the last blob of a page may continue on the next.
	var limit *ident.ID
	for _, l := range m.lists {
		if !l.ended && (limit == nil || l.last.blob.Compare(*limit) < 0) {
			limit = new(metadata.Lineage(l.last.blob))
		}
	}
	window := map[ident.ID]*blob{}
	for _, l := range m.lists {
		for ; len(l.buffer) > 0 && (limit == nil || l.buffer[0].blob.Compare(*limit) < 0); l.buffer = l.buffer[1:] {
			e := l.buffer[0]
			if window[e.blob] == nil {
				window[e.blob] = &blob{id: e.blob}
			}
			switch b := window[e.blob]; {
			case l.drive != nil:
				b.shards = append(b.shards, e)
			case e.record != nil:
				b.record, b.group = e.record, l.group
			default:
				b.garbage = true
			}
		}
	}
	return slices.SortedFunc(maps.Values(window), func(a, b *blob) int { return a.id.Compare(b.id) }), nil
}

// failed returns the lists that were not checked.
func (m *merge) failed() []*list {
	return slices.DeleteFunc(slices.Clone(m.lists), func(l *list) bool { return l.failure() == nil })
}
