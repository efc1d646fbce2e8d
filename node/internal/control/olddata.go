package control

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
)

const (
	firstSearchRows = 16 // one blob is enough, so pages start small
	// Status reuses a count for this long for each blob in it. Monitoring asks every few seconds,
	// and would otherwise keep the leaders of a large cluster scanning.
	usageLifePerBlob = time.Millisecond
)

// gatherData is gather, and also finds the older profiles that hold no data.
func (s *Service) gatherData(ctx context.Context, v *cluster.View) condition.Input {
	empty := make(chan []erasure.Profile, 1)
	go func() { empty <- s.emptyProfiles(ctx, v) }()
	in := s.gather(ctx, v)
	in.Empty = <-empty
	return in
}

// emptyProfiles returns the older profiles of which every metadata group has just said that it has
// no blob. Guards depend on this, so it never uses a count, which may be old.
func (s *Service) emptyProfiles(ctx context.Context, v *cluster.View) (empty []erasure.Profile) {
	if v.Recovering() { // the drives may have data that the restored metadata lacks
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*statusTimeout)
	defer cancel()
	var mu sync.Mutex
	var profiles sync.WaitGroup
	for p, pgs := range condition.OlderProfiles(v) {
		profiles.Go(func() {
			groups, ctx := errgroup.WithContext(ctx)
			for _, g := range metadataGroups(v) {
				groups.Go(func() error { return s.checkEmpty(ctx, g, pgs) })
			}
			if groups.Wait() == nil {
				mu.Lock()
				defer mu.Unlock()
				empty = append(empty, p)
			}
		})
	}
	profiles.Wait()
	return empty
}

// checkEmpty returns nil if a metadata group has no blob in the sorted placement groups.
func (s *Service) checkEmpty(ctx context.Context, g ident.Group, pgs []ident.PG) error {
	// A scan could prove absence only by reading every blob, so this always asks for the index.
	q := &metadata.Query{Op: metadata.QueryPGBlobs, PGs: pgs, Max: firstSearchRows}
	for {
		a, err := s.deps.Router.GroupQuery(ctx, g, q)
		if err != nil {
			return err
		}
		for i := range a.Blobs {
			if _, found := slices.BinarySearch(pgs, a.Blobs[i].Blob.PG); found {
				return errors.New("not empty")
			}
		}
		if !a.Truncated {
			return nil
		}
		q.After, q.Max = a.Next, min(4*q.Max, metadata.MaxListKeys)
	}
}

// savedUsage is a complete count, and the map epoch and default profile for which it holds.
type savedUsage struct {
	condition.Usage
	epoch   uint64
	profile erasure.Profile
	expires time.Time
}

// countUsage returns the size of each profile, if a finding may need it.
func (s *Service) countUsage(ctx context.Context, v *cluster.View, c *condition.Cluster) condition.Usage {
	if len(v.Retirements) == 0 {
		if len(condition.WeakProfiles(v)) == 0 {
			return condition.Usage{}
		}
		if last := s.usage.Load(); last != nil && last.epoch == v.Epoch && last.profile == v.Profile && time.Now().Before(last.expires) {
			return last.Usage
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*statusTimeout)
	defer cancel()
	progress, _ := s.deps.Progress(ctx) // after a timeout, it has the groups that answered
	usage := condition.Usage{Bytes: map[erasure.Profile]uint64{}, Complete: progress.Counted, Reencoding: reencoding(v, c, progress)}
	var life time.Duration
	for _, u := range progress.Profiles {
		usage.Bytes[u.Profile] = uint64(max(u.Bytes, 0))
		life += time.Duration(u.Blobs) * usageLifePerBlob
	}
	if usage.Complete {
		s.usage.Store(&savedUsage{usage, v.Epoch, v.Profile, time.Now().Add(life)})
	}
	return usage
}

// retireEmpty retires empty profiles that are in the way of moves. If a slow PUT still commits into
// one of them, the retirement re-encodes its blob.
func (s *Service) retireEmpty(ctx context.Context, v *cluster.View, profiles []erasure.Profile) error {
	for _, p := range profiles {
		if v.Retirement(p) != nil {
			continue
		}
		if err := s.exec(ctx, &cluster.Command{Op: cluster.OpRetireProfile, Profile: p}); err != nil {
			return err
		}
		s.deps.Log.Info("retiring a profile that holds no data, because it blocks moves", "profile", p.String())
	}
	return nil
}
