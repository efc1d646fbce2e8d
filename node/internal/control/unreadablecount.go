package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
)

const (
	countTimeout = 2 * time.Second
	maxCounted   = 10_000 // objects; a count ends with the page that reaches this
	// A count is reused for countLife times its duration, and at least for minCountLife.
	countLife    = 5
	minCountLife = time.Second
)

// counted is a count, and the outage for which it holds.
type counted struct {
	admin.UnreadableObjects
	outage  string
	expires time.Time
}

// countUnreadable counts the objects that admin lost would list as unreadable. It returns nil, without
// any message, if no drive with shards is down. Otherwise it takes at most countTimeout.
func (s *Service) countUnreadable(ctx context.Context, v *cluster.View, observed *condition.Cluster) *admin.UnreadableObjects {
	find := s.newSearch(v, observed)
	if find == nil {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	var c counted
	select {
	case c = <-s.counts:
		defer func() { s.counts <- c }()
	case <-limited.Done():
		return &admin.UnreadableObjects{}
	}
	if outage := find.outage(); c.outage != outage || time.Now().After(c.expires) {
		began := time.Now()
		c = counted{UnreadableObjects: find.count(limited), outage: outage}
		if ctx.Err() == nil { // otherwise the caller has cut it short
			c.expires = time.Now().Add(max(minCountLife, countLife*time.Since(began)))
		}
	}
	return &admin.UnreadableObjects{Objects: c.Objects, Complete: c.Complete, Drives: slices.Clone(c.Drives)}
}

// outage identifies the drives that are down or incomplete.
func (s *search) outage() string {
	readable := map[ident.Drive]bool{}
	for id := range s.view.Drives {
		if d := s.observed.Drive(id); !d.Complete {
			readable[id] = d.Readable
		}
	}
	return fmt.Sprint(readable)
}

// count reads all groups at once, so that one that is down does not use up the others' time.
func (s *search) count(ctx context.Context) admin.UnreadableObjects {
	type object struct{ bucket, version, upload ident.ID }
	var mu sync.Mutex
	objects := map[object]bool{}
	drives := map[uint32]bool{}
	complete := true
	add := func(found []unreadable, next string, err error) (more bool) {
		mu.Lock()
		defer mu.Unlock()
		for _, u := range found {
			objects[object{u.Bucket, u.Version, u.UploadID}] = true
			for _, id := range u.drives {
				drives[id] = true
			}
		}
		more = next != "" && len(objects) < maxCounted
		complete = complete && err == nil && (more || next == "")
		return more
	}
	var scans sync.WaitGroup
	for _, g := range metadataGroups(s.view) {
		for _, at := range s.steps(g) {
			scans.Go(func() {
				for after, more := "", true; more; {
					found, next, err := s.page(ctx, at, after)
					after, more = next, add(found, next, err)
				}
			})
		}
	}
	scans.Wait()
	return admin.UnreadableObjects{Objects: int64(len(objects)), Complete: complete, Drives: slices.Sorted(maps.Keys(drives))}
}

// steps returns what must be read of a group.
func (s *search) steps(g ident.Group) (steps []step) {
	if s.worst > 0 {
		steps = append(steps, step{damagedRows, g})
	}
	if len(s.exposed) > 0 {
		steps = append(steps, step{exposedRows, g})
	}
	return steps
}
