package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/admin"
	"objstore/cmd/objstore/internal/minioiam"
	"objstore/cmd/objstore/internal/retry"
)

const (
	maxQueuedVersions = 100_000   // listed, and not yet done
	maxOutages        = 10        // keys or buckets in a row, before the run gives up
	versionWorkBytes  = 256 << 10 // what a version costs apart from its data, for progress
	progressInterval  = 250 * time.Millisecond
	countDelay        = 3 * time.Second // a shorter run needs no total
)

// ErrSameStore is returned before anything is written.
var ErrSameStore = errors.New("the source and the destination are the same store")

// Options describe a migration.
type Options struct {
	Source, Destination Endpoint
	Buckets             []string // empty for all
	Concurrency         int      // keys at a time, and parts at a time

	DryRun    bool // write nothing
	Verify    bool // also read every version from both stores
	Delete    bool // remove the copies of what the source no longer has
	Overwrite bool // the source wins over changes made here

	ListedOnly bool // do not search for the keys that MinIO hides

	KMSKey           string // if set, replaces each of the source's KMS keys
	IgnoreEncryption bool   // copies get the default encryption of the bucket here, which may be none

	Identities *minioiam.Export // may be nil
	Admin      *admin.Client    // needed for Identities and quotas

	// These are called one at a time, and may be nil. share is 0 until the source has been counted.
	OnProgress func(share float64, bytes int64)
	OnNote     func(level Level, subject, text string)
}

// migration is what the buckets of a run share.
type migration struct {
	Options
	source, destination *store
	log                 *recorder
	partSlots, queued   *semaphore.Weighted
	outages             atomic.Int64
	stop                context.CancelCauseFunc
	progress            struct{ total, done, bytes atomic.Int64 }
}

// Run migrates. Failures of single buckets and keys are in the report; an error means that the run
// ended early. The report is nil if it did not begin.
func Run(ctx context.Context, o Options) (_ *Report, err error) {
	if o.Source.URL == o.Destination.URL {
		return nil, ErrSameStore
	}
	m := &migration{Options: o, log: newRecorder(o.OnNote), queued: semaphore.NewWeighted(maxQueuedVersions),
		partSlots: semaphore.NewWeighted(int64(o.Concurrency))}
	if m.source, err = openStore(ctx, "source", o.Source, true); err != nil {
		return nil, err
	}
	defer m.source.close()
	if m.destination, err = openStore(ctx, "destination", o.Destination, o.DryRun); err != nil {
		return nil, err
	}
	defer m.destination.close()
	created, err := m.chooseBuckets(ctx)
	if err != nil {
		return nil, err
	}
	names := slices.Sorted(maps.Keys(created))
	report := &Report{DryRun: o.DryRun, Buckets: len(names)}
	var background sync.WaitGroup
	defer background.Wait()
	ctx, m.stop = context.WithCancelCause(ctx)
	defer m.stop(nil)
	if o.OnProgress != nil {
		background.Go(func() { m.count(ctx, names) })
		background.Go(func() { m.showProgress(ctx) })
	}
	if o.Identities != nil { // first, because bucket policies name users
		r, err := minioiam.Import(ctx, o.Admin, o.Identities, minioiam.Options{DryRun: o.DryRun,
			Source: m.source.url.Host, SourceKey: o.Source.AccessKey,
			Endpoint: o.Destination.URL, Region: o.Destination.Region})
		m.log.imported(r.Notes)
		report.Identities = &Identities{r.Users, r.Groups, r.Keys, r.Policies, r.Changes}
		if err != nil {
			m.stop(fmt.Errorf("import identities: %w", err))
		}
	} else {
		m.log.note(Changed, "identities", "users, keys and their policies are imported only with --iam")
	}
	for _, name := range names {
		if ctx.Err() == nil {
			m.migrateBucket(ctx, name, created[name])
		}
	}
	err = context.Cause(ctx)
	m.log.finish(report, err == nil)
	return report, err
}

func (m *migration) migrateBucket(ctx context.Context, name string, created time.Time) {
	b := &bucketSync{migration: m, name: name, src: storedBucket{store: m.source, bucket: name},
		dst: storedBucket{store: m.destination, bucket: name}}
	b.probes.results = map[encryption]error{}
	if created.Unix() > 0 {
		b.created = digest(created.UTC().Format(timeLayout))
	}
	b.note(Changed, "copies have new version IDs and modification times; "+
		"x-amz-meta-objstore-source holds the old ones")
	err := b.run(ctx)
	if errors.Is(err, ErrSameStore) {
		m.stop(err)
	} else if err != nil && ctx.Err() == nil {
		b.note(Failed, err.Error())
	}
	m.watchOutage(err)
}

// chooseBuckets returns the buckets to copy, with their creation times where those are known.
func (m *migration) chooseBuckets(ctx context.Context) (map[string]time.Time, error) {
	there, err := m.source.client.ListBuckets(ctx)
	if err != nil && (len(m.Buckets) == 0 || response(err).Code != "AccessDenied") {
		return nil, fmt.Errorf("list the buckets of %s: %w", m.Source.URL, m.source.wrap(err))
	}
	here, err := m.destination.client.ListBuckets(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the buckets of %s: %w", m.Destination.URL, m.destination.wrap(err))
	}
	all := map[string]time.Time{}
	for _, b := range there {
		all[b.Name] = b.CreationDate
	}
	for _, b := range here {
		created, exists := all[b.Name]
		if exists && created.Equal(b.CreationDate) { // another node or name of this cluster
			return nil, ErrSameStore
		}
		if !exists && len(m.Buckets) == 0 {
			tags, err := m.destination.tags(ctx, address{bucket: b.Name})
			if err == nil && parseRecord(tags[recordTag])["from"] == digest(m.source.url.Host) {
				m.log.note(Skipped, b.Name, "the source no longer lists this bucket; it is kept")
			}
		}
	}
	if len(m.Buckets) == 0 {
		if len(all) == 0 && m.Identities == nil {
			return nil, errors.New("the source lists no bucket for this key; use its root key, or --bucket")
		}
		return all, nil
	}
	chosen := map[string]time.Time{}
	for _, name := range m.Buckets {
		chosen[name] = all[name]
	}
	return chosen, nil
}

// watchOutage ends the run when a store is down, instead of retrying each of millions of keys.
func (m *migration) watchOutage(err error) {
	if !errors.As(err, new(outageError)) {
		m.outages.Store(0)
	} else if m.outages.Add(1) >= maxOutages {
		m.stop(fmt.Errorf("stopped after %d failures in a row: %w", maxOutages, err))
	}
}

func work(versions []version) (bytes int64) {
	for _, v := range versions {
		bytes += v.size + versionWorkBytes
	}
	return bytes
}

// count lists the source a second time, for the progress bar alone. The copy reports any errors.
func (m *migration) count(ctx context.Context, buckets []string) {
	if !retry.Pause(ctx, countDelay) {
		return
	}
	var total int64
	for _, name := range buckets {
		b := storedBucket{store: m.source, bucket: name}
		if _, _, err := b.load(ctx); err == nil {
			for h, err := range b.histories(ctx) {
				if err != nil {
					break
				}
				total += work(h.versions)
			}
		}
	}
	m.progress.total.Store(total)
}

func (m *migration) showProgress(ctx context.Context) {
	for retry.Pause(ctx, progressInterval) {
		share := 0.0
		if total := m.progress.total.Load(); total > 0 {
			share = float64(m.progress.done.Load()) / float64(total)
		}
		m.log.output.Lock()
		m.OnProgress(share, m.progress.bytes.Load())
		m.log.output.Unlock()
	}
}
