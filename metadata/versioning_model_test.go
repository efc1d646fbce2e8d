package metadata

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

// modelVersion is a version in the model of a versioned bucket.
type modelVersion struct {
	raw    ident.ID
	seq    uint64
	null   bool
	marker bool
	size   int64
	time   int64
	blob   ident.ID
	tags   []Pair
	lock   Lock
}

func (v *modelVersion) id() VersionID { return versionIDOf(!v.null, v.seq, v.raw) }

func (v *modelVersion) protected(now int64, bypass bool) bool {
	r := v.lock.Retention
	return v.lock.Hold == HoldOn || (r.Mode == Compliance && now < r.Until) || (r.Mode == Governance && now < r.Until && !bypass)
}

// versionedBucket sends random commands to a group, and keeps what S3 says their effect is: a list of versions per key.
type versionedBucket struct {
	*group
	rand       *rand.Rand
	now        int64
	seq        uint64
	versioning uint8
	lock       bool
	keys       map[string][]*modelVersion // newest first
	gone       []VersionID
	lifecycle  ident.ID
	last       *Command
	seen       map[string]int // how often each case occurred
}

var modelKeys = []string{"a", "a/1", "a/2", "a\x00", "b/c/d", "b/e", "z"}

func (b *versionedBucket) expect(name string, c *Command, refusal oerr.Kind, refused bool) Result {
	b.t.Helper()
	c.Now, b.last = b.now, c
	if got, err := DecodeCommand(b.fill(c).Append(nil)); err != nil || !reflect.DeepEqual(got, c) {
		b.t.Fatalf("%+v decodes to %+v, %v", c, got, err)
	}
	b.seen[fmt.Sprint(name, " refused=", refused)]++
	if refused {
		b.refused(refusal, c)
		return Result{}
	}
	return b.must(c)
}

func (b *versionedBucket) remove(key string, match func(*modelVersion) bool) {
	b.keys[key] = slices.DeleteFunc(b.keys[key], func(v *modelVersion) bool {
		if match(v) {
			b.gone = append(b.gone, v.id())
		}
		return match(v)
	})
}

// statedTime returns none, or a time from long before the clock to a little after it.
func (b *versionedBucket) statedTime() int64 {
	return []int64{0, 0, 1 + b.rand.Int64N(b.now), b.now - 20 + b.rand.Int64N(40)}[b.rand.IntN(4)]
}

func (b *versionedBucket) add(key string, v *modelVersion, stated int64) {
	b.seq++
	v.seq = b.seq
	v.null = b.versioning != VersioningEnabled
	v.time = b.now
	if stated != 0 {
		v.time = min(stated, b.now)
	} else if len(b.keys[key]) > 0 {
		v.time = max(b.now, b.keys[key][0].time+1)
	}
	if v.null {
		b.remove(key, func(old *modelVersion) bool { return old.null })
	}
	for _, kept := range b.keys[key] {
		v.time = max(v.time, kept.time+1)
	}
	b.keys[key] = slices.Insert(b.keys[key], 0, v)
}

func (b *versionedBucket) deleteKey(key string, c *Command) {
	if b.versioning == VersioningOff {
		b.remove(key, func(*modelVersion) bool { return true })
		return
	}
	v := &modelVersion{raw: c.RequestID, marker: true}
	if c.StatedTime != 0 {
		clear(v.raw[:6])
	}
	b.add(key, v, c.StatedTime)
}

func (b *versionedBucket) randomLock() (l Lock) {
	if mode := RetentionMode(b.rand.IntN(3)); mode != NoRetention {
		l.Retention = Retention{mode, b.now + b.rand.Int64N(60)}
	}
	l.Hold = []LegalHold{HoldUnset, HoldOff, HoldOff, HoldOn}[b.rand.IntN(4)]
	return l
}

func (b *versionedBucket) put(key string) {
	c, v := b.inline(key, strings.Repeat("x", 1+b.rand.IntN(9))), &modelVersion{}
	if b.rand.IntN(2) == 0 {
		x := b.blob(0)
		c, v.blob = b.big(key, x), x.ID
	}
	if b.rand.IntN(3) == 0 {
		v.tags = []Pair{{"t", fmt.Sprint(b.rand.IntN(3))}}
	}
	if b.lock {
		v.lock = b.randomLock()
	}
	v.raw = c.Version.ID
	v.size = c.Version.Size
	c.Version.Tags = v.tags
	c.Version.Lock = v.lock
	c.Precondition.IfNoneMatchAny, c.StatedTime = b.rand.IntN(5) == 0, b.statedTime()
	exists := len(b.keys[key]) > 0 && !b.keys[key][0].marker
	if res := b.expect("put", c, oerr.PreconditionFailed, exists && c.Precondition.IfNoneMatchAny); !res.Version.IsZero() {
		b.add(key, v, c.StatedTime)
		if res.VersionID() != v.id() {
			b.t.Fatalf("put returned version %s, want %s", res.VersionID(), v.id())
		}
	}
}

func (b *versionedBucket) deleteVersion(key string, v *modelVersion) {
	c := &Command{Op: OpDeleteVersion, Key: key, Target: v.id(), BypassGovernance: b.rand.IntN(3) == 0}
	locked := v.protected(b.now, c.BypassGovernance)
	res := b.expect("delete version", c, oerr.ObjectLocked, locked)
	if locked {
		return
	}
	if res.VersionID() != v.id() || res.DeleteMarker != v.marker {
		b.t.Fatalf("deleting %+v returned %+v", v, res)
	}
	b.remove(key, func(o *modelVersion) bool { return o == v })
}

func (b *versionedBucket) update(key string, v *modelVersion) {
	c := &Command{Op: OpSetTags + Op(b.rand.IntN(3)), Key: key, Target: v.id(), BypassGovernance: b.rand.IntN(3) == 0,
		Tags: []Pair{{"u", fmt.Sprint(b.now)}}, Lock: b.randomLock()}
	old, next := v.lock.Retention, c.Lock.Retention
	switch {
	case c.Op != OpSetTags && !b.lock:
		b.expect("update without lock", c, oerr.LockNotEnabled, true)
	case v.marker:
		b.expect("update marker", c, oerr.IsDeleteMarker, true)
	case c.Op == OpSetTags:
		b.expect("tags", c, 0, false)
		v.tags = c.Tags
	case c.Op == OpSetLegalHold:
		b.expect("hold", c, 0, false)
		v.lock.Hold = c.Lock.Hold
	default:
		binding := (&modelVersion{lock: Lock{Retention: old}}).protected(b.now, c.BypassGovernance)
		weaker := binding && (next.Mode != old.Mode || next.Until < old.Until)
		b.expect("retention", c, oerr.ObjectLocked, weaker)
		if !weaker {
			v.lock.Retention = next
		}
	}
}

func (b *versionedBucket) expire(key string, position int) {
	v := b.keys[key][position]
	e := Expiration{Kind: ExpiryKind(1 + b.rand.IntN(3)), Key: key, ID: v.raw, Seq: v.seq, Due: b.now - 4 + b.rand.Int64N(6), Tags: TagsHash(v.tags),
		KeepNewer: uint8(b.rand.IntN(3))}
	holds := e.Due <= b.now
	if b.rand.IntN(8) == 0 {
		e.Tags, holds = TagsHash([]Pair{{"other", ""}}), false
	}
	switch e.Kind {
	case ExpireCurrent:
		holds = holds && position == 0 && !v.marker
	case ExpireNoncurrent:
		e.Successor = v.seq + 1 + b.rand.Uint64N(3)
		if position > 0 && b.rand.IntN(4) > 0 {
			e.Successor = b.keys[key][position-1].seq
		}
		holds = holds && slices.ContainsFunc(b.keys[key], func(o *modelVersion) bool { return o.seq == e.Successor })
		holds = holds && position > int(e.KeepNewer) && !v.protected(b.now, false)
	default:
		holds = holds && v.marker && len(b.keys[key]) == 1
	}
	c := &Command{Op: OpExpire, LifecycleID: b.lifecycle, Expirations: []Expiration{e}}
	if res := b.expect(fmt.Sprint("expire ", e.Kind, holds), c, 0, false); !slices.Equal(res.Live, []bool{!holds}) {
		b.t.Fatalf("%+v of %+v at position %d: skipped %v, want %t", e, v, position, res.Live, !holds)
	}
	switch {
	case holds && e.Kind == ExpireCurrent:
		b.deleteKey(key, c)
	case holds:
		b.remove(key, func(o *modelVersion) bool { return o == v })
	}
}

func (b *versionedBucket) configure() {
	c := &Command{Op: OpConfigure, Setting: SetVersioning, Settings: BucketSettings{Versioning: uint8(1 + b.rand.IntN(2))}}
	if b.rand.IntN(6) == 0 {
		c.Setting, c.Settings.Lock.Enabled = SetLock, true
		b.expect("lock", c, oerr.InvalidBucketState, b.versioning != VersioningEnabled)
		b.lock = b.versioning == VersioningEnabled
		return
	}
	refused := b.lock && c.Settings.Versioning == VersioningSuspended
	b.expect("versioning", c, oerr.InvalidBucketState, refused)
	if !refused {
		b.versioning = c.Settings.Versioning
	}
}

func (b *versionedBucket) step() {
	b.now++
	key := modelKeys[b.rand.IntN(len(modelKeys))]
	versions := b.keys[key]
	switch n := b.rand.IntN(100); {
	case n < 4:
		b.configure()
	case n < 16:
		c := &Command{Op: OpDelete, Key: key, StatedTime: b.statedTime(), RequestID: testID('D', int(b.now))}
		c.RequestID[len(c.RequestID)-1] = 1 // a marker with a stated time keeps only the end
		b.expect("delete", c, 0, false)
		b.deleteKey(key, c)
	case n < 40 || len(versions) == 0:
		b.put(key)
	case n < 60:
		b.deleteVersion(key, versions[b.rand.IntN(len(versions))])
	case n < 75:
		b.update(key, versions[b.rand.IntN(len(versions))])
	default:
		b.expire(key, b.rand.IntN(len(versions)))
	}
}

// checkReads compares every key's newest version and every version by ID with the model.
func (b *versionedBucket) checkReads() {
	for _, key := range modelKeys {
		versions := b.keys[key]
		a, err := b.tryAsk(&Query{Op: QueryGet, Key: key})
		if len(versions) == 0 != oerr.Is(err, oerr.NoSuchKey) || (len(versions) > 0 && (err != nil || a.Version.ID != versions[0].raw)) {
			b.t.Fatalf("newest of %q: %+v, %v; the model has %d versions", key, a, err, len(versions))
		}
		for _, v := range versions {
			a := b.ask(&Query{Op: QueryGetVersion, Key: key, Target: v.id(), WithBody: true})
			got := a.Version
			if got.ID != v.raw || got.ModTime != v.time || got.DeleteMarker != v.marker || got.Lock != v.lock || !slices.Equal(got.Tags, v.tags) ||
				(v.blob.IsZero() && int64(len(a.Body)) != v.size) || got.Bucket != (BucketState{b.versioning, b.lifecycle}) {
				b.t.Fatalf("version %s of %q is %+v, want %+v", v.id(), key, got, v)
			}
		}
		for _, id := range b.gone[max(0, len(b.gone)-3):] {
			_, err := b.tryAsk(&Query{Op: QueryGetVersion, Key: key, Target: id})
			if !slices.ContainsFunc(versions, func(v *modelVersion) bool { return v.id() == id }) && !oerr.Is(err, oerr.NoSuchVersion) {
				b.t.Fatalf("removed version %s of %q: %v", id, key, err)
			}
		}
	}
}

// checkListing pages through the versions with a random page size, prefix and delimiter.
func (b *versionedBucket) checkListing() {
	q := &Query{Op: QueryVersions, Max: 1 + b.rand.IntN(4), Prefix: []string{"", "", "a", "b/"}[b.rand.IntN(4)], Delimiter: []string{"", "/"}[b.rand.IntN(2)]}
	var want, got, wantPrefixes, gotPrefixes []string
	for _, key := range slices.Sorted(maps.Keys(b.keys)) {
		rest, ok := strings.CutPrefix(key, q.Prefix)
		for i, v := range b.keys[key] {
			if dir, _, nested := strings.Cut(rest, "/"); ok && nested && q.Delimiter != "" {
				wantPrefixes = append(wantPrefixes, q.Prefix+dir+"/")
			} else if ok {
				want = append(want, fmt.Sprint(key, v.id(), v.marker, i == 0, v.time))
			}
		}
	}
	for more := true; more; {
		a := b.ask(q)
		more = a.Truncated
		q.After = a.Next
		q.Target = VersionID{}
		gotPrefixes = append(gotPrefixes, a.Prefixes...)
		for _, e := range a.Versions {
			got, q.Target = append(got, fmt.Sprint(e.Key, e.VersionID(), e.DeleteMarker, e.Latest, e.ModTime)), VersionID{}
			if e.Key == a.Next {
				q.Target = e.VersionID()
			}
		}
		if len(got) > len(want) || len(gotPrefixes) > len(modelKeys) {
			break
		}
	}
	if !slices.Equal(got, want) || !slices.Equal(gotPrefixes, slices.Compact(wantPrefixes)) {
		b.t.Fatalf("listing %+v:\n got %q %q\nwant %q %q", q, got, gotPrefixes, want, wantPrefixes)
	}
}

// checkRows compares the current listing, the usage, the referenced blobs and the number of rows with the model.
func (b *versionedBucket) checkRows(rows *hosttest.Rows) {
	usage := Usage{Complete: true}
	current := []string{}
	blobs := map[ident.ID]bool{}
	inline := 0
	nulls := 0
	for _, key := range slices.Sorted(maps.Keys(b.keys)) {
		for i, v := range b.keys[key] {
			usage.add(versionUsage(v.marker, v.size), added)
			if i == 0 && !v.marker {
				usage.Objects, current = usage.Objects+1, append(current, key)
			}
			if !v.blob.IsZero() {
				blobs[v.blob] = true
			} else if !v.marker {
				inline++
			}
			if v.null {
				nulls++
			}
		}
	}
	listed, referenced := []string{}, map[ident.ID]bool{}
	for _, e := range b.ask(&Query{Op: QueryList, Max: MaxListKeys}).Entries {
		listed = append(listed, e.Key)
	}
	for _, ref := range b.ask(&Query{Op: QueryBlobs}).Blobs {
		referenced[ref.Blob.ID] = true
	}
	byTag := map[byte]int{}
	for key := range rows.Dump() {
		if rest, ok := strings.CutPrefix(key, string(spanPrefix(bucketA, ""))); ok {
			byTag[rest[0]]++
		}
	}
	if !slices.Equal(listed, current) || !reflect.DeepEqual(referenced, blobs) || b.usage() != usage || byTag[tagBody] != inline || byTag[tagNull] > nulls {
		b.t.Fatalf("got keys %q, %d blobs, %+v, rows %v; want %q, %d, %+v, %d bodies, at most %d null rows",
			listed, len(referenced), b.usage(), byTag, current, len(blobs), usage, inline, nulls)
	}
}

//test:norace
func TestVersionedBucketsFollowTheModel(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(16) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rows := hosttest.NewRows()
			b := &versionedBucket{group: newGroup(t, rows), rand: rand.New(rand.NewPCG(seed, 1)), now: 1000, keys: map[string][]*modelVersion{}, seen: seen}
			b.lifecycle = b.setLifecycle("rules")
			for i := range 300 {
				b.step()
				if i > 50 && i%10 == 0 {
					b.must(&Command{Op: OpIndexBlobs, Count: 2})
					checkIndex(t, rows)
				}
				b.checkReads()
				b.checkListing()
				b.checkRows(rows)
			}
		})
	}
	if len(seen) != 21 {
		t.Errorf("the runs reached %d of 21 cases: %v", len(seen), seen)
	}
}
