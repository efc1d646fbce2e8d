package repair

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/bucket/lifecycle"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/object/objecttest"
	"objstore/shard"
)

// lifecycleRig is a worker's lifecycle task over the real state machine of one group, in fake time.
type lifecycleRig struct {
	t         *testing.T
	w         *Worker
	source    *objecttest.Source
	router    *objecttest.Router
	pages     *shortPages // router, as the worker sees it
	events    eventLog
	elsewhere atomic.Bool // another node leads the group
	stop      func()
}

func withLifecycleRig(t *testing.T, f func(t *testing.T, r *lifecycleRig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &lifecycleRig{t: t, source: objecttest.NewSource(profile22, profile22.N()), stop: func() {}}
		r.router = objecttest.NewRouter(r.source)
		r.pages = &shortPages{API: r.router}
		r.w = newWorker(Config{LifecycleInterval: time.Hour, LifecycleDay: lifecycle.Day},
			Deps{Router: r.pages, Source: r.source, Event: r.events.add, Pool: new(shard.Pool),
				Leads: func() []ident.Group {
					if r.elsewhere.Load() {
						return nil
					}
					return []ident.Group{1}
				}})
		defer func() { r.stop() }()
		f(t, r)
	})
}

// run starts the task as Worker.Run does.
func (r *lifecycleRig) run() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.w.loop(ctx, nil, r.w.lifecycleRound)
	}()
	r.stop = func() {
		cancel()
		<-done
		r.w.bucketScanners.wait()
	}
}

func (r *lifecycleRig) scanner(pageSize int) *bucketScanner {
	s := r.w.newBucketScanner(1)
	s.pageSize = pageSize
	return s
}

func (r *lifecycleRig) do(bucket string, c *metadata.Command) metadata.Result {
	r.t.Helper()
	res, err := r.router.Command(context.Background(), bucket, c)
	if err != nil {
		r.t.Fatalf("op %d: %v", c.Op, err)
	}
	return res
}

func (r *lifecycleRig) createBuckets(names ...string) {
	r.source.Edit(func(v *cluster.View) {
		v.Index++
		v.Buckets = maps.Clone(v.Buckets)
		v.ByID = maps.Clone(v.ByID)
		for _, name := range names {
			b := &cluster.Bucket{ID: ident.New(), Name: name, State: cluster.BucketActive, Spans: []cluster.SpanRef{{Generation: 1, Group: 1}}}
			v.Buckets[name], v.ByID[b.ID] = b, b
			if _, err := r.router.CommandByID(context.Background(), b.ID, &metadata.Command{Op: metadata.OpCreateSpan, Span: &metadata.Span{Bucket: b.ID, Generation: 1}}); err != nil {
				r.t.Fatal(err)
			}
		}
	})
}

func putCommand(key string, size int) *metadata.Command {
	return &metadata.Command{Op: metadata.OpPut, Key: key, Body: make([]byte, size), Version: &metadata.Version{ID: ident.New(), Size: int64(size), Inline: true}}
}

func (r *lifecycleRig) fill(bucket, prefix string, keys int) {
	for i := range keys {
		r.do(bucket, putCommand(fmt.Sprintf("%s%04d", prefix, i), 3))
	}
}

func (r *lifecycleRig) configure(bucket string, setting metadata.Setting, value metadata.BucketSettings) {
	r.t.Helper()
	r.do(bucket, &metadata.Command{Op: metadata.OpConfigure, Setting: setting, Settings: value})
}

// setRules takes the content of each Rule element, without its Status.
func (r *lifecycleRig) setRules(bucket string, rules ...string) {
	r.t.Helper()
	var root lifecycle.Element
	const open = "<Rule><Status>Enabled</Status>"
	err := xml.Unmarshal([]byte("<LifecycleConfiguration>"+open+strings.Join(rules, "</Rule>"+open)+"</Rule></LifecycleConfiguration>"), &root)
	config, err2 := lifecycle.FromXML(&root)
	stored, err3 := config.Encode()
	if err = errors.Join(err, err2, err3); err != nil {
		r.t.Fatal(err)
	}
	r.configure(bucket, metadata.SetLifecycle, metadata.BucketSettings{Lifecycle: stored})
}

const expireAtOnce = "<Expiration><Date>1999-01-01</Date></Expiration>"

func (r *lifecycleRig) versions(bucket string) []metadata.VersionEntry {
	r.t.Helper()
	a, err := r.router.Query(context.Background(), bucket, &metadata.Query{Op: metadata.QueryVersions, Max: metadata.MaxListKeys, WithTags: true})
	if err != nil {
		r.t.Fatal(err)
	}
	return a.Versions
}

func (r *lifecycleRig) expectVersions(bucket string, want int) {
	r.t.Helper()
	if got := len(r.versions(bucket)); got != want {
		r.t.Fatalf("%s has %d versions, expected %d; events: %s", bucket, got, want, r.events.text())
	}
}

func TestUsageIsCountedOnceAndAnIdleGroupGetsNoCommands(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.fill(testBucket, "", 1100) // more rows than two commands count
		r.run()
		pass(5 * time.Second)
		want := BucketUsage{ID: r.w.deps.Source.View().Buckets[testBucket].ID, Name: testBucket, Usage: metadata.Usage{Objects: 1100, Versions: 1100, Bytes: 3300, Complete: true}}
		if st := r.w.LifecycleStats(); !slices.Equal(st.Buckets, []BucketUsage{want}) || st.Uncounted != 0 {
			t.Fatalf("%+v", st)
		}
		r.setRules(testBucket, "<Prefix>absent</Prefix>"+expireAtOnce)
		commands := r.router.Commands.Load()
		r.elsewhere.Store(true)
		pass(2 * time.Second)
		if len(r.w.LifecycleStats().Buckets) != 0 {
			t.Error("a node that does not lead the group reports its buckets")
		}
		r.elsewhere.Store(false)
		pass(time.Minute)
		if r.router.Commands.Load() != commands || len(r.w.LifecycleStats().Buckets) != 1 {
			t.Errorf("%d commands in an idle group; %+v", r.router.Commands.Load()-commands, r.w.LifecycleStats())
		}
	})
}

func TestManyBucketsCostFewQueriesAndANewOneIsCountedAtOnce(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.pages.useFull()
		var names []string
		for i := range 2500 {
			names = append(names, fmt.Sprint("b", i))
		}
		r.createBuckets(names...)
		r.run()
		pass(time.Second)
		r.createBuckets("new")
		pass(2 * time.Second)
		a, err := r.router.Query(t.Context(), "new", &metadata.Query{Op: metadata.QueryBucket})
		if err != nil || !a.Buckets[0].Usage.Complete || r.w.LifecycleStats().Uncounted == 0 {
			t.Fatalf("the new bucket did not go before the others: %+v, %v", a, err)
		}
		pass(30 * time.Second)
		queries := r.router.Queries.Load()
		pass(30 * time.Second)
		if n, st := r.router.Queries.Load()-queries, r.w.LifecycleStats(); n > 30 || len(st.Buckets) != len(names)+2 {
			t.Errorf("%d queries in 30 idle seconds; %d buckets are counted", n, len(st.Buckets))
		}
	})
}

func TestNewRulesStartAPassAndOldOnesWaitForTheInterval(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.fill(testBucket, "a/", 300) // more than one batch
		r.fill(testBucket, "b/", 5)
		r.fill(testBucket, "c/", 5)
		r.setRules(testBucket, "<Prefix>a/</Prefix>"+expireAtOnce)
		r.run()
		pass(5 * time.Second)
		r.expectVersions(testBucket, 10)
		r.setRules(testBucket, "<Prefix>b/</Prefix>"+expireAtOnce)
		pass(5 * time.Second)
		r.expectVersions(testBucket, 5)
		r.fill(testBucket, "b/", 1)
		pass(59 * time.Minute)
		r.expectVersions(testBucket, 6)
		if age := r.w.LifecycleStats().PassAge; age < 59*time.Minute {
			t.Errorf("the last pass is %s old", age)
		}
		pass(2 * time.Minute)
		r.expectVersions(testBucket, 5)
		if st := r.w.LifecycleStats(); st.Current != 306 || st.Errors != 0 || st.PassAge > 2*time.Minute {
			t.Errorf("%+v", st)
		}
	})
}

func TestIntervalOffStopsExpiryButNotCounting(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.w.cfg.LifecycleInterval = 0
		r.createBuckets("other")
		r.fill(testBucket, "", 1)
		r.setRules(testBucket, expireAtOnce)
		r.run()
		pass(time.Minute)
		r.expectVersions(testBucket, 1)
		if len(r.w.LifecycleStats().Buckets) != 2 {
			t.Errorf("%+v", r.w.LifecycleStats())
		}
	})
}

// recordPages returns the list to which each page of versions that a scanner reads is added, as prefix>after.
func (r *lifecycleRig) recordPages(then func(pages int)) *[]string {
	pages := new([]string)
	r.router.AfterQuery(func(q *metadata.Query) {
		if q.Op == metadata.QueryVersions && q.Max < metadata.MaxListKeys {
			*pages = append(*pages, q.Prefix+">"+q.After)
			then(len(*pages))
		}
	})
	return pages
}

const expireLater = "<Expiration><Days>9</Days></Expiration>"

func TestAPassReadsOnlyItsPrefixesAndContinuesAfterARestart(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.pages.useFull()
		for _, prefix := range []string{"a", "b", "c", "d"} {
			r.fill(testBucket, prefix, 6)
		}
		r.setRules(testBucket, "<Prefix>d</Prefix>"+expireLater, "<Prefix>b0</Prefix>"+expireLater, "<Prefix>b</Prefix>"+expireLater)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		pages := r.recordPages(func(n int) {
			if n == 3 {
				cancel()
			}
		})
		r.scanner(2).round(ctx)
		r.scanner(2).round(t.Context())
		if want := []string{"b>", "b>b0001", "b>b0003", "b>b0003", "d>", "d>d0001", "d>d0003"}; !slices.Equal(*pages, want) {
			t.Errorf("read %q, expected %q", *pages, want)
		}
		if saved := r.scanner(2).saved; len(saved) != 0 {
			t.Errorf("a finished pass is still saved: %v", saved)
		}
	})
}

func TestRulesThatKeepChangingStillReachEveryKey(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.pages.useFull()
		r.fill(testBucket, "a", 10)
		r.fill(testBucket, "z", 1)
		change := func(n int) {
			if n < 20 {
				r.setRules(testBucket, "<Prefix>a</Prefix>"+expireLater, "<Prefix>z</Prefix>"+expireAtOnce)
				pass(2 * surveyPause)
			}
		}
		change(0)
		pages := r.recordPages(change)
		r.scanner(2).round(t.Context())
		r.expectVersions(testBucket, 10)
		if (*pages)[5] != "z>" {
			t.Errorf("read %q", *pages)
		}
	})
}

func TestALargeOrFailingBucketDoesNotStarveTheOthers(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.createBuckets("small", "failing")
		for bucket, keys := range map[string]int{testBucket: 50, "small": 4, "failing": 1} {
			r.fill(bucket, "", keys)
			r.setRules(bucket, expireAtOnce)
		}
		failing, tries := r.source.View().Buckets["failing"].ID, 0
		r.router.OnCommand(func(c *metadata.Command) error {
			if c.Bucket == failing {
				tries++
				return errors.New("injected")
			}
			return nil
		})
		r.recordPages(func(n int) {
			if n == 12 {
				r.expectVersions("small", 0)
			}
		})
		s := r.scanner(1)
		s.round(t.Context())
		r.expectVersions(testBucket, 0)
		if tries != 1 || !strings.Contains(r.events.text(), "bucket failing: injected") {
			t.Errorf("%d tries; events: %s", tries, r.events.text())
		}
		r.router.OnCommand(func(*metadata.Command) error { return nil })
		pass(2 * surveyPause)
		s.round(t.Context())
		r.expectVersions("failing", 0)
	})
}

func TestUnreadableRulesStopOnlyTheirBucket(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.createBuckets("other")
		r.fill(testBucket, "", 1)
		r.fill("other", "", 1)
		r.setRules("other", expireAtOnce)
		newer := "\x01" + `{"rules":[{"id":"a","enabled":true,"date":"1999-01-01T00:00:00Z","suffix":".tmp"}]}`
		r.configure(testBucket, metadata.SetLifecycle, metadata.BucketSettings{Lifecycle: []byte(newer)})
		r.run()
		pass(time.Minute)
		r.expectVersions(testBucket, 1)
		r.expectVersions("other", 0)
		if st := r.w.LifecycleStats(); st.Unreadable != 1 || st.Errors != 1 || !strings.Contains(r.events.text(), "bucket bucket: nothing expires") {
			t.Errorf("%+v; events: %s", st, r.events.text())
		}
		r.setRules(testBucket, expireAtOnce)
		pass(5 * time.Second)
		r.expectVersions(testBucket, 0)
		if r.w.LifecycleStats().Unreadable != 0 {
			t.Error("the new rules count as unreadable")
		}
	})
}

func TestNothingExpiresDuringARecovery(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.fill(testBucket, "", 1)
		r.setRules(testBucket, expireAtOnce)
		recovering := *r.source.View()
		recovering.Setting = map[string]string{cluster.SettingRecovery: "open"}
		r.source.SetNext(&recovering) // this node learns of it only by asking
		r.run()
		pass(time.Minute)
		r.expectVersions(testBucket, 1)
		if r.w.LifecycleStats().Errors > 1 {
			t.Errorf("events: %s", r.events.text())
		}
		r.source.Edit(func(v *cluster.View) { v.Setting = nil })
		pass(time.Minute)
		r.expectVersions(testBucket, 0)
	})
}

func TestAVersionThatWasCurrentAgainStartsItsNoncurrentDaysAgain(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.configure(testBucket, metadata.SetVersioning, metadata.BucketSettings{Versioning: metadata.VersioningEnabled})
		r.do(testBucket, putCommand("key", 1))
		second := r.do(testBucket, putCommand("key", 2))
		r.setRules(testBucket, "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>")
		pass(3 * lifecycle.Day)
		r.recordPages(func(n int) {
			if n == 1 { // between the scan and its command
				r.do(testBucket, &metadata.Command{Op: metadata.OpDeleteVersion, Key: "key", Target: second.VersionID()})
				r.do(testBucket, putCommand("key", 3))
			}
		})
		r.scanner(10).round(t.Context())
		r.expectVersions(testBucket, 2)
		pass(2 * lifecycle.Day)
		r.scanner(10).round(t.Context())
		r.expectVersions(testBucket, 1)
	})
}

func TestALockedVersionGetsAMarkerAndCausesNoCommandsUntilItsLockEnds(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.configure(testBucket, metadata.EnableLock, metadata.BucketSettings{})
		put := putCommand("key", 1)
		put.Version.Lock.Retention = metadata.Retention{Mode: metadata.Governance, Until: time.Now().Add(10 * lifecycle.Day).UnixMilli()}
		r.do(testBucket, put)
		r.setRules(testBucket, expireAtOnce+"<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>")
		s := r.scanner(10)
		s.round(t.Context())
		commands := r.router.Commands.Load()
		pass(9 * lifecycle.Day)
		s.round(t.Context())
		r.expectVersions(testBucket, 2)
		if r.router.Commands.Load() != commands {
			t.Error("the scanner tried to remove the locked version, or its marker")
		}
		pass(lifecycle.Day)
		s.round(t.Context())
		r.expectVersions(testBucket, 0)
	})
}

func TestExpirationsThatApplyLeavesForLaterAreSentAgain(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		r.pages.useFull()
		r.fill(testBucket, "", 5)
		r.setRules(testBucket, expireAtOnce)
		r.router.OnCommand(func(c *metadata.Command) error { // as apply does after very large objects
			c.Expirations = c.Expirations[:min(len(c.Expirations), 2)]
			return nil
		})
		r.scanner(10).round(t.Context())
		r.expectVersions(testBucket, 0)
	})
}
