package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"objstore/bucket/lifecycle"
	"objstore/copier"
	"objstore/copier/exclude"
)

// bucketSync migrates one bucket.
type bucketSync struct {
	*migration
	name     string // at the source
	created  string // digest of the creation time at the source; empty if unknown
	src, dst copier.Bucket
	search   *hiddenSearch // nil if there is none
	excluded *exclude.Matcher

	record          record
	recordName      string         // of its tag
	finishedLengths map[string]int // of the finished prefixes, by the names of their tags

	planRules
	minio            bool        // the source is MinIO
	empty            bool        // the bucket here was empty at the start
	unlisted         bool        // the prefix is mistyped, unless the search finds keys in it
	defaultRetention bool        // the bucket here has one
	outdated         atomic.Bool // a key has failed, and may have the wrong current version here

	expiry       *lifecycle.Schedule // of the bucket here; nil if it has none, or copies get new times
	sourceExpiry bool                // those rules are the source's

	defaultEncryption copier.Encryption // of the bucket here
	probes            probes
}

func (b *bucketSync) note(level Level, text string) { b.log.note(level, b.name, text) }

func (b *bucketSync) copiesSettings() bool { return b.whole() && b.recordName == recordTag }

func (b *bucketSync) migrate(ctx context.Context) {
	err := b.run(ctx)
	if errors.Is(err, ErrSameStore) {
		b.stop(err)
	} else if err != nil && ctx.Err() == nil {
		b.note(Failed, err.Error())
	}
	b.watchOutage(err, func() error { return b.probeStores(ctx) })
}

func (b *bucketSync) run(ctx context.Context) error {
	srcVersioning, err := b.loadSource(ctx)
	if err != nil {
		return err
	}
	dstVersioning, _, err := b.dst.Load(ctx)
	if b.dst.Absent = copier.Response(err).Code == "NoSuchBucket"; err != nil && !b.dst.Absent {
		return err
	}
	if err := b.identify(ctx); err != nil {
		return err
	}
	b.note(Changed, "copies have new version IDs; x-amz-meta-objstore-source holds the old ID and time")
	if b.currentOnly && b.Current {
		b.leaveOut(b.name, "only current versions are copied")
	} else if b.currentOnly {
		b.leaveOut(b.name, "the source does not reveal whether it keeps older versions; only current ones are copied")
	}
	have := dstVersioning.Child("Status").Text
	final, err := b.finalVersioning(srcVersioning, have)
	if err != nil {
		return err
	}
	var settings []*setting
	var tags map[string]string
	if !b.copiesSettings() {
		b.noteOmittedSettings(ctx)
	} else if settings, tags, err = b.readSource(ctx); err != nil {
		return err
	}
	if err := b.confirmSource(ctx); err != nil {
		return err
	}
	if err := b.create(ctx, tags); err != nil {
		return err
	}
	if err := b.enableVersions(ctx, have, final); err != nil {
		return err
	}
	err = b.copyWithSettings(ctx, settings)
	return cmp.Or(err, b.suspendAgain(ctx))
}

// readSource returns the settings and tags of the source's bucket.
func (b *bucketSync) readSource(ctx context.Context) ([]*setting, map[string]string, error) {
	settings, err := b.readSettings(ctx)
	if err != nil {
		return nil, nil, err
	}
	b.noteUnsupported(ctx)
	tags, err := b.sourceTags(ctx)
	return settings, tags, err
}

// create creates the bucket if it is absent, and gives it the source's tags unless they are nil.
func (b *bucketSync) create(ctx context.Context, tags map[string]string) error {
	if b.dst.Absent && !b.DryRun {
		err := copier.WithRetries(ctx, func() error {
			_, _, err := b.dst.Send(ctx, copier.Call{Method: http.MethodPut, To: b.dst.Self()})
			return err
		})
		if err != nil && copier.Response(err).Code != "BucketAlreadyOwnedByYou" {
			return fmt.Errorf("create the bucket: %w", err)
		}
		b.dst.Absent = false
	}
	if tags == nil {
		return nil
	}
	if err := b.syncTags(ctx, tags); err != nil {
		return fmt.Errorf("tag the bucket: %w", err)
	}
	return nil
}

// copyWithSettings copies the keys between the settings that must precede them and the others.
func (b *bucketSync) copyWithSettings(ctx context.Context, settings []*setting) error {
	earlierRules := b.record["lifecycle"]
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
	if err := b.loadExpiry(ctx, earlierRules); err != nil {
		return err
	}
	if err := b.copyKeys(ctx); err != nil {
		return err
	}
	if !hasQuota { // MinIO lets a bucket exceed its quota
		b.syncQuota(ctx)
	}
	for _, s := range settings {
		switch {
		case s.early:
		case b.outdated.Load() && s.want != nil && (s.name == "lifecycle" || s.name == "policy"):
			b.note(Failed, "the "+s.name+" setting waits, because it would apply to an outdated version of a key that "+
				"failed; fix that key, or leave it out with --exclude")
		default:
			if err := b.apply(ctx, s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *bucketSync) copyKeys(ctx context.Context) error {
	if !b.DryRun {
		_, lock, err := b.dst.Load(ctx)
		if err != nil {
			return err
		}
		b.defaultRetention = lock.Child("Rule").Children != nil
		if b.defaultRetention && (!b.src.Locking || !b.copiesSettings()) {
			b.note(Changed, "copies have their originals' retention or none, not the default retention here")
		}
	}
	var err, searchErr error
	if b.searches() {
		searchErr = b.startSearch(ctx)
	} else if b.minio {
		b.note(Changed, "MinIO does not list a key below another object, such as a/b beside a; any such key may be missing")
	}
	b.copyAll(ctx, func(enqueue func(pair)) {
		err = merge(b.src.Histories(ctx), b.dst.Histories(ctx), func(p pair) {
			enqueue(p)
			if b.search != nil && p.src != nil { // a key outside the selection hides others too
				b.search.below(p.key)
			}
		})
	})
	if b.search != nil { // afterwards, so that no two workers have the same key
		var keys []string
		keys, searchErr = b.search.finish()
		b.unlisted = b.unlisted && !slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, b.Prefix) })
		b.copyAll(ctx, func(enqueue func(pair)) {
			for _, key := range keys {
				enqueue(pair{key: key, unsure: true, hidden: true})
			}
		})
	}
	if err != nil {
		return fmt.Errorf("list: %w", err)
	}
	switch err := b.abortLeftovers(ctx); {
	case err != nil:
		return err
	case searchErr != nil:
		return fmt.Errorf("could not search for keys that MinIO does not list, such as a/b beside a; "+
			"use root's key, or --listed-only if there are none: %w", searchErr)
	case b.unlisted:
		return b.emptyPrefixError()
	}
	return cmp.Or(context.Cause(ctx), b.confirmSource(ctx))
}

func (b *bucketSync) startSearch(ctx context.Context) error {
	above, err := b.objectAbovePrefix(ctx)
	if err == nil {
		b.search, err = startHiddenSearch(ctx, &b.src)
	}
	if err == nil && above != "" {
		b.search.cover.emit(quoteGlob(above))
	}
	return err
}

// copyAll copies the selected keys among those that produce enqueues, and waits for them.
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
		switch p.src = b.selected(p.src); {
		case p.src == nil && p.dst == nil && !p.unsure:
		case b.selects(p.key):
			if b.queued.Acquire(ctx, queueWeight(p)) == nil {
				pairs <- p
			}
		case b.excludes(p.key):
			b.leaveOut(b.name+"/"+p.key, "left out by --exclude")
		case b.finished(p.key):
			b.leaveOut(b.name+"/"+p.key, "left out, because its prefix was finished")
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
	k := b.newKeySync(p)
	err := k.run(ctx)
	b.progress.done.Add(work(p.src) - k.done.Load())
	if err != nil && ctx.Err() == nil {
		if k.pair.dst != nil || k.copied > 0 || (len(k.pair.src) > 1 && len(k.wrote) > 0) {
			b.outdated.Store(true)
		}
		text := err.Error()
		if k.blocked {
			text += "; its newer versions wait for it, but --current copies the newest"
		}
		k.note(Failed, text)
	}
	b.watchOutage(err, func() error { return b.probeStores(ctx) })
}
