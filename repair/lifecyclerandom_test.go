package repair

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/bucket/lifecycle"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// modelRule is a lifecycle rule as the model sees it. A zero field is absent.
type modelRule struct {
	prefix, tag                           string
	largerThan                            int64
	days, noncurrentDays, keep, abortDays int
	marker                                bool
}

func (m modelRule) xml() string {
	optional := func(present bool, format string, args ...any) string {
		if !present {
			return ""
		}
		return fmt.Sprintf(format, args...)
	}
	return "<Filter><And><Prefix>" + m.prefix + "</Prefix>" +
		optional(m.tag != "", "<Tag><Key>t</Key><Value>%s</Value></Tag>", m.tag) +
		optional(m.largerThan > 0, "<ObjectSizeGreaterThan>%d</ObjectSizeGreaterThan>", m.largerThan) + "</And></Filter>" +
		optional(m.days > 0, "<Expiration><Days>%d</Days></Expiration>", m.days) +
		optional(m.marker, "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>") +
		optional(m.noncurrentDays > 0, "<NoncurrentVersionExpiration><NoncurrentDays>%d</NoncurrentDays>%s</NoncurrentVersionExpiration>",
			m.noncurrentDays, optional(m.keep > 0, "<NewerNoncurrentVersions>%d</NewerNoncurrentVersions>", m.keep)) +
		optional(m.abortDays > 0, "<AbortIncompleteMultipartUpload><DaysAfterInitiation>%d</DaysAfterInitiation></AbortIncompleteMultipartUpload>", m.abortDays)
}

// daysPassed reports whether the first midnight after so many days from a time has come.
func daysPassed(since int64, days int) bool {
	year, month, day := time.UnixMilli(since).UTC().Date()
	return days > 0 && !time.Now().Before(time.Date(year, month, day+days+1, 0, 0, 0, 0, time.UTC))
}

// lifecycleModel changes a bucket at random, and says what its rules allow.
type lifecycleModel struct {
	*lifecycleRig
	rng   *rand.Rand
	rules []modelRule
	locks bool
}

type bucketContent struct {
	versions map[string][]metadata.VersionEntry // newest first
	uploads  []metadata.Upload
}

func (m *lifecycleModel) content() bucketContent {
	c := bucketContent{versions: map[string][]metadata.VersionEntry{}}
	for _, v := range m.versions(testBucket) {
		c.versions[v.Key] = append(c.versions[v.Key], v)
	}
	a, err := m.router.Query(context.Background(), testBucket, &metadata.Query{Op: metadata.QueryUploads, Max: metadata.MaxListKeys})
	if err != nil {
		m.t.Fatal(err)
	}
	c.uploads = a.Uploads
	return c
}

func (m *lifecycleModel) allows(v *metadata.VersionEntry, due func(modelRule) bool) bool {
	return slices.ContainsFunc(m.rules, func(r modelRule) bool {
		return strings.HasPrefix(v.Key, r.prefix) && (r.largerThan == 0 || v.Size > r.largerThan) &&
			(r.tag == "" || (len(v.Tags) == 1 && v.Tags[0].Value == r.tag)) && due(r)
	})
}

// due reports whether a key's i-th version may expire, if the key keeps so many newer and older ones.
func (m *lifecycleModel) due(all []metadata.VersionEntry, i, newer, older int) bool {
	v := &all[i]
	return m.allows(v, func(r modelRule) bool {
		switch {
		case i > 0:
			locked := v.Lock.Hold == metadata.HoldOn || v.Lock.Retention.Until > time.Now().UnixMilli()
			return !locked && daysPassed(all[i-1].ModTime, r.noncurrentDays) && newer > r.keep
		case v.DeleteMarker:
			return older == 0 && (r.marker || daysPassed(v.ModTime, r.days))
		}
		return daysPassed(v.ModTime, r.days)
	})
}

func (m *lifecycleModel) uploadDue(u metadata.Upload) bool {
	return m.allows(&metadata.VersionEntry{Entry: metadata.Entry{Key: u.Key}}, func(r modelRule) bool { return daysPassed(u.Created, r.abortDays) })
}

// checkExpired requires a reason for each difference that one OpExpire made.
func (m *lifecycleModel) checkExpired(before, after bucketContent) {
	for key, all := range before.versions {
		left := after.versions[key]
		marked := len(left) > 0 && left[0].Seq > all[0].Seq
		for i, v := range all {
			at, stays := slices.BinarySearchFunc(left, v.Seq, func(e metadata.VersionEntry, seq uint64) int { return int(seq) - int(e.Seq) })
			replaced := i > 0 && marked && !left[0].Versioned && !v.Versioned                              // by a null marker, as a delete would
			if ((!stays && !replaced) || (i == 0 && marked)) && !m.due(all, i, max(at, 1), len(left)-at) { // a lone marker goes last
				m.t.Fatalf("at %s, version %d of %q expired early\nrules %+v\nbefore %+v\nafter %+v", time.Now(), i, key, m.rules, all, left)
			}
		}
	}
	for _, u := range before.uploads {
		if !slices.ContainsFunc(after.uploads, func(left metadata.Upload) bool { return left.ID == u.ID }) && !m.uploadDue(u) {
			m.t.Fatalf("at %s, upload %+v expired early under %+v", time.Now(), u, m.rules)
		}
	}
}

func (m *lifecycleModel) checkNothingIsDue() {
	c := m.content()
	for key, all := range c.versions {
		for i := range all {
			if m.due(all, i, i, len(all)-i-1) {
				m.t.Fatalf("at %s, version %d of %q has not expired\nrules %+v\nversions %+v", time.Now(), i, key, m.rules, all)
			}
		}
	}
	if i := slices.IndexFunc(c.uploads, m.uploadDue); i >= 0 {
		m.t.Fatalf("upload %+v has not expired under %+v", c.uploads[i], m.rules)
	}
}

func pickOne[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func (m *lifecycleModel) changeRules() {
	var texts []string
	m.rules = nil
	for range 1 + m.rng.IntN(3) {
		r := modelRule{prefix: pickOne(m.rng, "", "", "a", "a/", "b", "c"), days: pickOne(m.rng, 0, 0, 2, 5), noncurrentDays: m.rng.IntN(4), keep: pickOne(m.rng, 0, 0, 1, 3)}
		switch m.rng.IntN(4) {
		case 0:
			r.tag, r.noncurrentDays = pickOne(m.rng, "x", "y"), 1
		case 1:
			r.largerThan, r.noncurrentDays = 2, 2
		default:
			r.abortDays, r.marker = 1+m.rng.IntN(3), r.days == 0 && m.rng.IntN(2) == 0
		}
		m.rules, texts = append(m.rules, r), append(texts, r.xml())
	}
	m.setRules(testBucket, texts...)
}

// mutate does what a client might do, or lets time pass.
func (m *lifecycleModel) mutate() {
	key := pickOne(m.rng, "a", "a/1", "a/2", "b", "c")
	tags := []metadata.Pair{{Name: "t", Value: pickOne(m.rng, "x", "y")}}
	var target metadata.VersionID
	if all := m.content().versions[key]; len(all) > 0 {
		target = all[pickOne(m.rng, 0, m.rng.IntN(len(all)))].VersionID()
	}
	c := putCommand(key, m.rng.IntN(5))
	switch n := m.rng.IntN(40); {
	case n < 13:
		c.Version.Tags = tags[:m.rng.IntN(2)]
		if m.locks && n < 3 {
			c.Version.Lock.Retention = metadata.Retention{Mode: metadata.Governance, Until: time.Now().Add(6 * lifecycle.Day).UnixMilli()}
		}
	case n < 18:
		c = &metadata.Command{Op: metadata.OpDelete, Key: key}
	case n < 23 && !target.IsZero():
		c = &metadata.Command{Op: metadata.OpDeleteVersion, Key: key, Target: target}
	case n < 28:
		c = &metadata.Command{Op: metadata.OpSetTags, Key: key, Target: target, Tags: tags}
	case n < 30:
		c = &metadata.Command{Op: metadata.OpCreateUpload, Key: key, Upload: &metadata.Upload{ID: ident.New(), Key: key}}
	case n < 31:
		m.changeRules()
		return
	case n < 33 && m.locks:
		c = &metadata.Command{Op: metadata.OpSetLegalHold, Key: key, Target: target, Lock: metadata.Lock{Hold: pickOne(m.rng, metadata.HoldOn, metadata.HoldOff)}}
	case n < 33:
		m.configure(testBucket, metadata.SetVersioning, metadata.BucketSettings{Versioning: pickOne[uint8](m.rng, metadata.VersioningEnabled, metadata.VersioningEnabled, metadata.VersioningSuspended)})
		return
	default:
		pass(time.Duration(m.rng.IntN(72*60)) * time.Minute)
		return
	}
	_, err := m.router.Command(context.Background(), testBucket, c)
	if expected := []oerr.Kind{oerr.NoSuchKey, oerr.IsDeleteMarker, oerr.ObjectLocked, oerr.NoSuchVersion}; err != nil && !slices.Contains(expected, oerr.KindOf(err)) {
		m.t.Fatalf("op %d: %v", c.Op, err)
	}
}

func (m *lifecycleModel) play() {
	if m.locks {
		m.configure(testBucket, metadata.EnableLock, metadata.BucketSettings{})
	}
	m.changeRules()
	var before bucketContent
	var restart context.CancelFunc
	chaos := 0 // how many more times clients interfere with this round
	interfere := func() {
		chaos--
		if chaos >= 0 {
			for range m.rng.IntN(4) {
				m.mutate()
			}
			if m.rng.IntN(6) == 0 {
				restart()
			}
		}
	}
	m.recordPages(func(int) { interfere() })
	m.router.OnCommand(func(c *metadata.Command) error {
		if c.Op == metadata.OpExpire {
			interfere()
			before = m.content()
		}
		return nil
	})
	m.router.AfterCommand(func(c *metadata.Command) error {
		if c.Op != metadata.OpExpire {
			return nil
		}
		m.checkExpired(before, m.content())
		if chaos > 0 && m.rng.IntN(10) == 0 {
			return errors.New("the answer was lost")
		}
		return nil
	})
	m.pages.useFull() // the scanners ask for one to four rows
	s := m.scanner(1)
	for range 12 {
		for range 8 {
			m.mutate()
		}
		var ctx context.Context
		ctx, restart = context.WithCancel(m.t.Context())
		chaos = 8
		s.round(ctx)
		if ctx.Err() != nil {
			s = m.scanner(1 + m.rng.IntN(4))
		}
		restart()
	}
	chaos = 0
	pass(time.Until(time.Now().Truncate(lifecycle.Day).Add(lifecycle.Day))) // nothing new falls due during the last passes
	for range 5 {                                                           // a version, then the versions that it kept, then its marker
		pass(m.w.cfg.LifecycleInterval)
		s.round(m.t.Context())
	}
	m.checkNothingIsDue()
}

//test:race-soak
func TestLifecycleExpiresAllThatIsDueAndNothingEarly(t *testing.T) {
	seeds, total := uint64(100), LifecycleStats{}
	if testing.Short() {
		seeds = 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withLifecycleRig(t, func(_ *testing.T, r *lifecycleRig) {
				(&lifecycleModel{lifecycleRig: r, rng: rand.New(rand.NewPCG(seed, 0)), locks: seed%3 == 0}).play()
				st := r.w.LifecycleStats()
				total.Current += st.Current
				total.Noncurrent += st.Noncurrent
				total.Markers += st.Markers
				total.Uploads += st.Uploads
			})
		})
	}
	t.Logf("%+v", total)
	if min(total.Current, total.Noncurrent, total.Markers, total.Uploads) == 0 {
		t.Error("a kind of expiry never happened")
	}
}
