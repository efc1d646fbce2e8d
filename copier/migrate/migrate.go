package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"objstore/admin"
	"objstore/copier"
	"objstore/copier/exclude"
	"objstore/copier/iamimport"
	"objstore/internal/base/retry"
)

const (
	maxQueuedVersions = 100_000   // listed, and not yet done
	versionWorkBytes  = 256 << 10 // what a version costs apart from its data, for progress
	progressInterval  = 250 * time.Millisecond
	countDelay        = 3 * time.Second // a shorter run needs no total
)

// ErrSameStore is returned before anything is written.
var ErrSameStore = errors.New("the source and the destination are the same store")

// Options describe a migration.
type Options struct {
	Source, Destination copier.Endpoint
	Buckets             []string // empty for all
	Concurrency         int      // keys at a time, and parts at a time

	Prefix  string             // copy only the keys that start with it
	Folder  string             // the start of Prefix that the source's path names; empty, or ends with a slash
	Exclude []*exclude.Pattern // leave these keys alone in both stores
	Current bool               // copy no history

	Address    string // the source's alias or URL as the user wrote it, which a pattern may start with
	FromBucket bool   // the source's path names the bucket

	ToBucket string // if set, the one bucket is copied into this one, without its settings
	ToFolder string // if set, ends with a slash and replaces Folder in each key

	DryRun           bool // write nothing
	Verify           bool // also read every version from both stores
	Delete           bool // remove the copies of what the source no longer has
	Overwrite        bool // the source wins over changes made here
	BypassGovernance bool // Delete and Overwrite also override a governance retention
	AcceptSource     bool // the source takes the place of the recorded one
	NewTimes         bool // copies get the time of their write

	Finish       bool // if nothing fails, make later runs refuse
	IgnoreFinish bool

	ListedOnly bool // do not search for the keys that MinIO hides

	KMSKey           string // if set, replaces each of the source's KMS keys
	IgnoreEncryption bool   // copies get the default encryption of the bucket here, which may be none

	Identities    *iamimport.Export // may be nil
	Admin         *admin.Client     // needed for Identities and quotas
	AcceptBuckets []string          // patterns of the unrelated buckets here that the Identities may use

	// These are called one at a time, and may be nil. share is 0 until the source has been counted.
	OnProgress func(share float64, bytes int64)
	OnNote     func(level Level, subject, text string)
	OnWarning  func(text string) // for what is worth interrupting the run
}

// migration is what the buckets of a run share.
type migration struct {
	Options
	source, destination *copier.Store
	log                 *recorder
	uploads             *copier.Uploads
	queued              *semaphore.Weighted
	bucketListing       singleflight.Group // of the source, which the workers share
	partial             atomic.Bool        // keys or versions were left out
	outages             atomic.Int64
	stop                context.CancelCauseFunc
	progress            struct{ total, done, bytes atomic.Int64 }

	createdThere, createdHere map[string]time.Time // of the buckets that the stores listed at the start

	allChecksums bool // the destination is known to store every kind of checksum
	keepTimes    bool
}

// Run migrates. Failures of single buckets and keys are in the report; an error means that the run
// ended early. The report is nil if it did not begin.
func Run(ctx context.Context, o Options) (_ *Report, err error) {
	if o.Source.URL == o.Destination.URL {
		return nil, ErrSameStore
	}
	m := &migration{Options: o, log: newRecorder(o.OnNote), queued: semaphore.NewWeighted(maxQueuedVersions),
		uploads: copier.NewUploads(o.Concurrency)}
	if m.source, err = copier.OpenStore(ctx, copier.ErrSource, o.Source, true); err != nil {
		return nil, err
	}
	defer m.source.Close()
	if m.destination, err = copier.OpenStore(ctx, copier.ErrDestination, o.Destination, o.DryRun); err != nil {
		return nil, err
	}
	defer m.destination.Close()
	buckets, err := m.chooseBuckets(ctx)
	if err == nil {
		err = m.preflight(ctx, buckets)
	}
	if err == nil {
		err = m.checkExclusions(ctx, buckets)
	}
	if err == nil {
		err = m.checkAdmin(ctx)
	}
	var unrelated []string
	if err == nil && o.Identities != nil {
		unrelated, err = m.unrelatedBuckets(ctx)
	}
	if err == nil {
		err = m.probeTimes(ctx)
	}
	if err != nil {
		return nil, err
	}
	report := &Report{DryRun: o.DryRun, Buckets: len(buckets)}
	var background sync.WaitGroup
	defer background.Wait()
	ctx, m.stop = context.WithCancelCause(ctx)
	defer m.stop(nil)
	if o.OnProgress != nil {
		background.Go(func() { m.count(ctx, buckets) })
		background.Go(func() { m.showProgress(ctx) })
	}
	if o.Identities != nil { // first, because bucket policies name users
		r, err := iamimport.Import(ctx, o.Admin, o.Identities, iamimport.Options{DryRun: o.DryRun,
			Source: m.source.URL.Host, SourceKey: o.Source.AccessKey, AcceptSource: o.AcceptSource,
			Unrelated: unrelated, AcceptBuckets: o.AcceptBuckets,
			Endpoint: o.Destination.URL, Region: o.Destination.Region})
		m.log.imported(r.Notes)
		report.Identities = &Identities{r.Users, r.Groups, r.Keys, r.Policies, r.Changes}
		if err != nil {
			m.stop(fmt.Errorf("import identities: %w", err))
		}
	} else if m.whole() {
		m.log.note(Changed, "identities", "users, keys and their policies are imported only with --iam")
	}
	for _, b := range buckets {
		if ctx.Err() == nil {
			b.migrate(ctx)
		}
	}
	if err = context.Cause(ctx); err == nil {
		m.noteUnusedExclusions()
	}
	m.log.finish(report, err == nil)
	report.Partial = m.partial.Load() || o.Prefix != ""
	if o.Finish && report.Complete {
		for _, b := range buckets {
			if err := b.finish(ctx); err != nil {
				return report, fmt.Errorf("mark %s as finished: %w; any buckets before it are marked, "+
					"so the next run needs --ignore-finish", b.name, err)
			}
		}
		report.Finished = !o.DryRun
	}
	return report, err
}

// whole reports whether the run migrates buckets with their settings, as opposed to adding objects to one.
func (m *migration) whole() bool { return m.Prefix == "" && m.ToBucket == "" && !m.Source.Anonymous }

// newBucketSync takes the bucket's creation time at the source, which is zero if unknown.
func (m *migration) newBucketSync(name string, created time.Time) *bucketSync {
	b := &bucketSync{migration: m, name: name, created: creationDigest(created),
		src: copier.Bucket{Store: m.source, Bucket: name, Prefix: m.Prefix,
			Limited: m.Source.Anonymous || (m.Current && !m.whole())},
		dst: copier.Bucket{Store: m.destination, Bucket: cmp.Or(m.ToBucket, name), Prefix: m.Prefix}}
	if m.ToFolder != "" {
		b.dst.SourceFolder, b.dst.Folder = m.Folder, m.ToFolder
	}
	b.excluded = b.newMatcher()
	b.probes.results = map[copier.Encryption]error{}
	return b
}

// sourceBuckets returns the creation times of the buckets that the source lists.
func (m *migration) sourceBuckets(ctx context.Context) (map[string]time.Time, error) {
	all := map[string]time.Time{}
	if m.Source.Anonymous {
		return all, nil
	}
	there, err := m.source.Client.ListBuckets(ctx)
	if err != nil && (len(m.Buckets) == 0 || copier.Response(err).Code != "AccessDenied") {
		return nil, fmt.Errorf("list the buckets of %s: %w", m.Source.URL, m.source.Wrap(err))
	}
	for _, b := range there {
		all[b.Name] = b.CreationDate
	}
	if len(m.Buckets) == 0 && len(all) == 0 && m.Identities == nil {
		return nil, errors.New("the source lists no bucket for this key; use its root key, or --bucket")
	}
	return all, nil
}

// chooseBuckets returns the buckets to copy, sorted by name.
func (m *migration) chooseBuckets(ctx context.Context) (chosen []*bucketSync, err error) {
	all, err := m.sourceBuckets(ctx)
	if err != nil {
		return nil, err
	}
	here, err := m.destination.Client.ListBuckets(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the buckets of %s: %w", m.Destination.URL, m.destination.Wrap(err))
	}
	m.createdThere, m.createdHere = all, map[string]time.Time{}
	for _, b := range here {
		m.createdHere[b.Name] = b.CreationDate
		created, exists := all[b.Name]
		if exists && created.Equal(b.CreationDate) { // another node or name of this cluster
			return nil, ErrSameStore
		}
		if !exists && len(m.Buckets) == 0 && !m.excludesBucket(b.Name) {
			tags, err := m.destination.Tags(ctx, copier.Address{Bucket: b.Name})
			if err == nil && parseRecord(tags[recordTag])[addressField] == copier.Digest(m.source.URL.Host) {
				m.log.note(Skipped, b.Name, "the source no longer lists this bucket; it is kept")
			}
		}
	}
	names := slices.Compact(slices.Sorted(slices.Values(m.Buckets)))
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(all))
	}
	for _, name := range names {
		if m.excludesBucket(name) {
			if len(m.Buckets) == 1 {
				return nil, fmt.Errorf("--exclude names %[1]s, the only bucket of this run; "+
					"for a key or folder of that name, write %[1]s/%[1]s or %[1]s/%[1]s/", name)
			}
			m.leaveOut(name, "left out by --exclude")
			continue
		}
		b := m.newBucketSync(name, all[name])
		_, exists := m.createdHere[b.dst.Bucket]
		b.dst.Absent = !exists
		chosen = append(chosen, b)
	}
	if len(names) < len(all) {
		m.partial.Store(true)
	}
	return chosen, nil
}

func work(versions []copier.Version) (bytes int64) {
	for _, v := range versions {
		bytes += v.Size + versionWorkBytes
	}
	return bytes
}

// count lists the source a second time, for the progress bar alone. The copy reports any errors.
func (m *migration) count(ctx context.Context, buckets []*bucketSync) {
	if !retry.Pause(ctx, countDelay) {
		return
	}
	var total int64
	for _, copying := range buckets {
		b := m.newBucketSync(copying.name, time.Time{})
		if _, err := b.loadSource(ctx); err == nil {
			for h, err := range b.src.Histories(ctx) {
				if err != nil {
					break
				}
				if !b.excludes(h.Key) {
					total += work(b.selected(h.Versions))
				}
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
