package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
)

const (
	enabled   = "Enabled"
	suspended = "Suspended"
)

// bucketSync migrates one bucket.
type bucketSync struct {
	*migration
	name     string
	created  string // digest of the creation time at the source; empty if unknown
	src, dst storedBucket
	record   record
	search   *hiddenSearch // nil if there is none

	minio            bool // the source is MinIO
	suspend          bool // versioning must be suspended at the end
	defaultRetention bool // the bucket here has one
	failed           atomic.Bool

	defaultEncryption encryption // of the bucket here
	probes            probes
}

func (b *bucketSync) note(level Level, text string) { b.log.note(level, b.name, text) }

func (b *bucketSync) run(ctx context.Context) error {
	srcVersioning, _, err := b.src.load(ctx)
	if err != nil {
		return err
	}
	dstVersioning, _, err := b.dst.load(ctx)
	if b.dst.absent = response(err).Code == "NoSuchBucket"; err != nil && !b.dst.absent {
		return err
	}
	if err := b.identify(ctx); err != nil {
		return err
	}
	settings, err := b.readSettings(ctx)
	if err != nil {
		return err
	}
	b.noteUnsupported(ctx)
	if err := b.prepare(ctx, srcVersioning, dstVersioning); err != nil {
		return err
	}
	if err := b.syncEncryption(ctx); err != nil {
		return err
	}
	for _, s := range settings {
		if s.early {
			if err := b.apply(ctx, s); err != nil {
				return err
			}
		}
	}
	hasQuota := b.record["quota"] != ""
	if hasQuota { // the new objects may need a raised one
		b.syncQuota(ctx)
	}
	if err := b.copyKeys(ctx); err != nil {
		return err
	}
	if !hasQuota && !b.failed.Load() { // MinIO lets a bucket exceed its quota
		b.syncQuota(ctx)
	}
	for _, s := range settings {
		switch {
		case s.early:
		case b.failed.Load() && s.want != nil && (s.name == "lifecycle" || s.name == "policy"):
			b.note(Failed, "the "+s.name+" setting waits until all objects are copied")
		default:
			if err := b.apply(ctx, s); err != nil {
				return err
			}
		}
	}
	if b.suspend {
		return b.setVersioning(ctx, suspended)
	}
	return nil
}

// load reads the bucket's versioning and object lock configuration.
func (b *storedBucket) load(ctx context.Context) (versioning, lock element, err error) {
	if err = b.decode(ctx, b.self(), "versioning", &versioning); err != nil {
		return versioning, lock, err
	}
	status := versioning.child("Status").Text
	if b.versioned = status == enabled || status == suspended; b.versioned {
		err = b.decode(ctx, b.self(), "object-lock", &lock)
	}
	b.locking = lock.child("ObjectLockEnabled").Text == enabled
	return versioning, lock, err
}

// identify finds out what the source is, and whether the bucket here is its copy. The source's
// policy and lifecycle rules must not reach an unrelated bucket of the same name.
func (b *bucketSync) identify(ctx context.Context) error {
	there, here := b.src.first(ctx), b.dst.first(ctx)
	if err := errors.Join(there.Err, here.Err); err != nil {
		return err
	}
	if here.Key != "" && here.Key == there.Key && here.VersionID == there.VersionID &&
		here.LastModified.Equal(there.LastModified) {
		return ErrSameStore
	}
	// A proxy may replace the Server header.
	b.minio = b.src.transport.sawMinIO.Load() || b.Identities != nil ||
		there.Owner.DisplayName == "minio" || there.Owner.ID == "minio"
	b.record = record{}
	if !b.dst.absent {
		tags, err := b.dst.tags(ctx, b.dst.self())
		if err != nil {
			return err
		}
		b.record = parseRecord(tags[recordTag])
	}
	from := digest(b.src.url.Host)
	ours := b.record["from"] == from || b.created != "" && b.record["created"] == b.created
	if !ours && here.Key != "" && !b.Overwrite {
		return errors.New("a bucket of this name has objects here, and was not migrated from this source; " +
			"--overwrite merges the two")
	}
	b.record["from"], b.record["created"] = from, b.created
	return nil
}

// prepare creates the bucket, and lets it take versions and locks.
func (b *bucketSync) prepare(ctx context.Context, srcVersioning, dstVersioning element) error {
	tags, err := b.sourceTags(ctx)
	if err != nil {
		return err
	}
	if b.dst.absent && !b.DryRun {
		err := withRetries(ctx, func() error {
			_, _, err := b.dst.send(ctx, request{method: http.MethodPut, to: b.dst.self()})
			return err
		})
		if err != nil && response(err).Code != "BucketAlreadyOwnedByYou" {
			return fmt.Errorf("create the bucket: %w", err)
		}
		b.dst.absent = false
	}
	if err := b.saveRecord(ctx, tags); err != nil {
		return fmt.Errorf("tag the bucket: %w", err)
	}
	for _, c := range srcVersioning.Children {
		if c.XMLName.Local != "Status" && c.fingerprint() != "" && c.Text != "Disabled" && c.Text != "false" {
			b.note(Skipped, "the versioning option "+c.XMLName.Local+" is not supported")
		}
	}
	want, have := srcVersioning.child("Status").Text, dstVersioning.child("Status").Text
	if b.suspend = !b.dst.locking && (want == suspended || want != enabled && have == suspended); b.suspend {
		b.note(Changed, "null versions get an ID, so a write keeps them although versioning is suspended")
	}
	if (b.src.versioned || b.dst.versioned) && have != enabled {
		if err := b.setVersioning(ctx, enabled); err != nil {
			return err
		}
	}
	if b.src.locking && !b.dst.locking && !b.DryRun {
		doc := newElement("ObjectLockConfiguration", "", newElement("ObjectLockEnabled", enabled))
		return b.dst.setDocument(ctx, b.dst.self(), "object-lock", doc.bytes())
	}
	return nil
}

func (b *bucketSync) setVersioning(ctx context.Context, status string) error {
	if b.DryRun {
		return nil
	}
	doc := newElement("VersioningConfiguration", "", newElement("Status", status))
	return b.dst.setDocument(ctx, b.dst.self(), "versioning", doc.bytes())
}

func (b *bucketSync) copyKeys(ctx context.Context) error {
	if !b.DryRun {
		_, lock, err := b.dst.load(ctx)
		if err != nil {
			return err
		}
		b.defaultRetention = lock.child("Rule").Children != nil
		if err := b.abortLeftovers(ctx); err != nil {
			return err
		}
	}
	var err, searchErr error
	if b.minio && b.ListedOnly {
		b.note(Changed, "with --listed-only, any key below another object, such as a/b beside a, may be missing")
	} else if b.minio {
		b.search, searchErr = startHiddenSearch(ctx, &b.src)
	}
	b.copyAll(ctx, func(enqueue func(pair)) {
		err = merge(b.src.histories(ctx), b.dst.histories(ctx), func(p pair) {
			if enqueue(p); b.search != nil && p.src != nil {
				b.search.below(p.key)
			}
		})
	})
	if b.search != nil { // afterwards, so that no two workers have the same key
		var keys []string
		keys, searchErr = b.search.finish()
		b.copyAll(ctx, func(enqueue func(pair)) {
			for _, key := range keys {
				enqueue(pair{key: key, unsure: true, hidden: true})
			}
		})
	}
	switch {
	case err != nil:
		return fmt.Errorf("list: %w", err)
	case searchErr != nil:
		return fmt.Errorf("could not search for keys that MinIO does not list, such as a/b beside a; "+
			"use root's key, or --listed-only if there are none: %w", searchErr)
	}
	return context.Cause(ctx)
}

// copyAll copies the keys that produce enqueues, and waits for them.
func (b *bucketSync) copyAll(ctx context.Context, produce func(enqueue func(pair))) {
	var workers sync.WaitGroup
	pairs := make(chan pair, 1000) // a page, so that the next one is listed meanwhile
	for range b.Concurrency {
		workers.Go(func() {
			for p := range pairs {
				b.copyKey(ctx, p)
			}
		})
	}
	produce(func(p pair) {
		if b.queued.Acquire(ctx, queueWeight(p)) == nil {
			pairs <- p
		}
	})
	close(pairs)
	workers.Wait()
}

// queueWeight is a key's share of maxQueuedVersions.
func queueWeight(p pair) int64 { return int64(min(len(p.src)+len(p.dst), maxQueuedVersions)) }

func (b *bucketSync) copyKey(ctx context.Context, p pair) {
	defer b.queued.Release(queueWeight(p))
	if ctx.Err() != nil {
		return
	}
	k := &keySync{bucketSync: b, pair: p, key: p.key, known: map[string]*local{}, wrote: map[string]attributes{}}
	err := k.run(ctx)
	b.progress.done.Add(work(p.src) - k.done.Load())
	if err != nil && ctx.Err() == nil {
		b.failed.Store(true)
		k.note(Failed, err.Error())
	}
	b.watchOutage(err)
}
