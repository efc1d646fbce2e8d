package metadata

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
	"objstore/metadata/host/hosttest"
)

func subscribeCommand(names ...string) *Command {
	c := &Command{Op: OpSetNotifications, Log: LogCommand{BucketName: "photos", BucketCreated: 5}}
	for _, name := range names {
		c.Log.Subscribers = append(c.Log.Subscribers, Subscriber{Name: name, Target: name, Author: "u", Config: []byte("rules " + name)})
	}
	return c
}

func newLoggedGroup(t testing.TB, names ...string) (*group, *hosttest.Rows) {
	rows := hosttest.NewRows()
	g := newGroup(t, rows)
	g.must(subscribeCommand(names...))
	return g, rows
}

func (g *group) changeLog() *LogState { return &g.ask(&Query{Op: QueryLog}).Logs[0] }

func (g *group) notified(name string) *Subscriber {
	return g.changeLog().Subscriber(SubscriberNotification, name)
}

func (g *group) changesAfter(position uint64) []Change {
	return g.ask(&Query{Op: QueryChanges, Position: position}).Changes
}

func advanceCommand(s *Subscriber, position uint64) *Command {
	return &Command{Op: OpAdvanceCursor, Log: LogCommand{Advance: CursorAdvance{Name: s.Name, ID: s.ID, Position: position}}}
}

func acknowledgeCommand(s *Subscriber) *Command {
	return &Command{Op: OpAcknowledgeGaps, Log: LogCommand{Seen: SeenGaps{s.Name, s.ID, s.Gaps, s.Missed}}}
}

func trimCommand(keepBytes int64) *Command {
	return &Command{Op: OpTrimLog, Log: LogCommand{KeepBytes: keepBytes}}
}

func watchCommand(name string, now, lifetime int64) *Command {
	return &Command{Op: OpRenewWatch, Now: now, Log: LogCommand{Advance: CursorAdvance{Name: name}, LifetimeMS: lifetime}}
}

// logRowBytes returns the size of bucketA's j/ rows that start with these bytes.
func logRowBytes(rows *hosttest.Rows, kind ...byte) (size int64) {
	prefix, _ := (&keys{prefix: spanPrefix(bucketA, "")}).bounds(tagLog, kind...)
	for key, value := range rows.Dump() {
		if strings.HasPrefix(key, string(prefix)) {
			size += int64(len(key) + len(value))
		}
	}
	return size
}

func TestOnlyChangesAreLoggedAndWakeTheScanner(t *testing.T) {
	g, _ := newLoggedGroup(t, "a")
	woken := false
	g.m.OnLogChanged = func(_ ident.Group, bucket ident.ID) { woken = bucket == bucketA }
	x := g.blob(0)
	id := testWriteID(1, 60)
	tags := []Pair{{"t", "1"}}
	put := g.big("k", x)
	complete := g.uploadParts("parts", Upload{}, 1)
	form := g.uploadParts("form", Upload{}, 1)
	completeAgain, copied := *complete, g.inline("parts", "x")
	copied.SetOrigin(Origin{}, ChangeCopy)
	form.SetOrigin(Origin{}, ChangePost)
	var end uint64
	for _, step := range []struct {
		name    string
		command *Command
		want    ChangeKind
	}{
		{"put", put, ChangePut},
		{"repeated request", put, 0},
		{"re-encoding", &Command{Op: OpReplaceBlob, Key: "k", Epoch: 1, OldBlob: x.ID, NewBlob: successorOf(x, 3, 1)}, 0},
		{"write ID", attemptAt(0, id, g.inline("w", "x")), ChangePut},
		{"repeated write ID", attemptAt(0, id, g.inline("w", "x")), 0},
		{"complete", complete, ChangeComplete},
		{"repeated complete", &completeAgain, 0},
		{"large form upload", form, ChangePost},
		{"copy over an object", copied, ChangeCopy},
		{"absent key", &Command{Op: OpDelete, Key: "none"}, 0},
		{"absent version", &Command{Op: OpDeleteVersion, Key: "k", Target: VersionID{Seq: 99}}, 0},
		{"tags", &Command{Op: OpSetTags, Key: "k", Tags: tags}, ChangeTagsPut},
		{"the same tags", &Command{Op: OpSetTags, Key: "k", Tags: tags}, 0},
		{"no tags", &Command{Op: OpSetTags, Key: "k"}, ChangeTagsDeleted},
		{"cursor commit", advanceCommand(g.notified("a"), 1), 0},
		{"idle trim", trimCommand(0), 0},
	} {
		woken = false
		g.must(step.command)
		got, changed := g.changesAfter(end), step.want != 0
		end += uint64(len(got))
		if woken != changed || (!changed && len(got) > 0) || (changed && (len(got) != 1 || got[0].Kind != step.want)) {
			t.Errorf("%s: logged %+v, woken %t; expected kind %d", step.name, got, woken, step.want)
		}
	}
}

func TestEachExpirationOfABatchIsLoggedUnlessItIsSkipped(t *testing.T) {
	g, _ := newLoggedGroup(t, "a")
	g.configure(EnableLock, BucketSettings{})
	expire := &Command{Op: OpExpire, LifecycleID: g.setLifecycle("rules")}
	for i, hold := range []LegalHold{HoldOff, HoldOn, HoldOff} {
		put := g.inline(fmt.Sprint(i), "x")
		put.Version.Lock.Hold = hold
		old, next := g.must(put), g.must(g.inline(put.Key, "y"))
		expire.Expirations = append(expire.Expirations,
			Expiration{Kind: ExpireNoncurrent, Key: put.Key, ID: old.Version, Seq: old.Seq, Successor: next.Seq, Tags: TagsHash(nil)})
	}
	g.must(expire)
	if got := g.changesAfter(6); len(got) != 2 || got[0].Key != "0" || got[1].Key != "2" || got[1].Kind != ChangeExpired {
		t.Errorf("logged %+v", got)
	}
}

func TestWithoutSubscribersNothingIsLoggedAndPositionsGoOn(t *testing.T) {
	g, rows := newLoggedGroup(t, "a")
	g.must(g.inline("k", "1"))
	g.must(subscribeCommand())
	g.must(g.inline("k", "2"))
	if size := logRowBytes(rows); size != 0 {
		t.Errorf("%d bytes of the log are left", size)
	}
	g.must(subscribeCommand("a"))
	g.must(g.inline("k", "3"))
	if got := g.changesAfter(0); len(got) != 1 || got[0].Position != 2 || got[0].ETag != "3" {
		t.Errorf("logged %+v", got)
	}
}

func TestACursorSurvivesNewRulesAndIsFencedAfterARemoval(t *testing.T) {
	g, _ := newLoggedGroup(t, "a")
	g.must(g.inline("k", "1"))
	old, changed := g.notified("a"), subscribeCommand("a", "b")
	changed.Log.Subscribers[0].Config = []byte("new")
	g.must(changed)
	if a := g.notified("a"); a.Cursor != 0 || a.Revision == old.Revision || string(a.Config) != "new" || g.notified("b").Cursor != 1 {
		t.Errorf("after new rules: %+v", g.changeLog())
	}
	g.refused(oerr.PreconditionFailed, advanceCommand(old, 2))
	g.must(advanceCommand(old, 1))
	g.must(subscribeCommand("b"))
	g.must(subscribeCommand("a", "b"))
	g.must(g.inline("k", "2"))
	g.refused(oerr.PreconditionFailed, advanceCommand(old, 2))
	g.refused(oerr.PreconditionFailed, acknowledgeCommand(old))
	g.must(advanceCommand(g.notified("a"), 2))
}

func TestLossesStayVisibleUntilSomebodyHasSeenThem(t *testing.T) {
	g, _ := newLoggedGroup(t, "a")
	lose := func() *Subscriber {
		g.must(g.inline("k", "x"))
		g.must(trimCommand(1))
		return g.notified("a")
	}
	expect := func(c *Command, gaps, missed uint64) {
		t.Helper()
		g.must(c)
		if s := g.notified("a"); s.Gaps != gaps || s.Missed != missed {
			t.Fatalf("%+v, expected %d gaps of %d changes", s, gaps, missed)
		}
	}
	seen := lose()
	lose()
	expect(acknowledgeCommand(seen), 1, 1)
	expect(acknowledgeCommand(g.notified("a")), 0, 0)
	g.must(g.inline("k", "x"))
	for range 2 { // the second one repeats a commit whose outcome was unknown
		c := advanceCommand(seen, 3)
		c.Log.Advance.Handled, c.Log.Advance.GivenUp = 3, 1
		expect(c, 1, 1)
	}
}

func TestWatchesAreLimitedAndLapse(t *testing.T) {
	g, rows := newLoggedGroup(t)
	first := g.must(watchCommand("0", 1000, 500))
	for i := 1; i < MaxWatchSubscribers; i++ {
		g.must(watchCommand(fmt.Sprint(i), 1000, 500))
	}
	g.refused(oerr.Busy, watchCommand("more", 1499, 500))
	g.must(g.inline("k", "x"))
	renew := watchCommand("0", 1499, 500)
	renew.Log.Advance.ID, renew.Log.Advance.Position = first.Version, 1
	g.must(renew)
	g.must(watchCommand("more", 1500, 500))
	if log := g.changeLog(); len(log.Subscribers) != 2 || log.Subscribers[0].ID != first.Version || log.Bytes != 0 || log.TrimDue() != 1999 {
		t.Fatalf("after the others have lapsed: %+v", log)
	}
	g.must(watchCommand("more", 1500, 0))
	g.must(&Command{Op: OpTrimLog, Now: 1999})
	if logRowBytes(rows) != 0 {
		t.Errorf("left %+v", g.changeLog())
	}
	g.must(watchCommand("wrong clock", yearSeconds*1000, 500))
	g.must(&Command{Op: OpTrimLog, Now: 2000})
	if logRowBytes(rows) != 0 {
		t.Errorf("left %+v", g.changeLog())
	}
}

func TestTheLastChangesOutliveTheirBucket(t *testing.T) {
	for name, last := range map[string]func(*group) *Command{
		"delivered": func(g *group) *Command { return advanceCommand(g.notified("a"), 2) },
		"expired":   func(g *group) *Command { return &Command{Op: OpTrimLog, Now: g.changeLog().TrimDue()} },
		"missed": func(g *group) *Command {
			g.must(trimCommand(1))
			return acknowledgeCommand(g.notified("a"))
		},
	} {
		for _, garbageFirst := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", garbage first ", garbageFirst), func(t *testing.T) {
				g, rows := newLoggedGroup(t, "a")
				x := g.blob(0)
				collect := &Command{Op: OpGarbageDone, Blobs: []ident.ID{x.ID}}
				for _, c := range []*Command{g.big("k", x), {Op: OpDelete, Key: "k"}, {Op: OpSealSpan}, {Op: OpDropSpan},
					{Op: OpDropSpan, Now: 2000}, {Op: OpTrimLog, Now: 999 + DeletedLogLifetimeMS}} {
					g.must(c)
				}
				if garbageFirst {
					g.must(collect)
				}
				g.refused(oerr.NoSuchBucket, subscribeCommand("b"))
				g.refused(oerr.NoSuchBucket, watchCommand("w", 1000, 500))
				logs := g.ask(&Query{Op: QueryLogs}).Logs
				if len(logs) != 1 || logs[0].BucketName != "photos" || logs[0].Deleted != 1000 || len(g.changesAfter(0)) != 2 {
					t.Fatalf("after the deletion: %+v", logs)
				}
				g.must(last(g))
				if _, err := g.tryAsk(&Query{Op: QueryChanges}); !oerr.Is(err, oerr.NoSuchBucket) {
					t.Errorf("the finished log answers with %v", err)
				}
				g.must(collect)
				for key := range rows.Dump() {
					if key[0] != groupDedup {
						t.Errorf("row %q is left", key)
					}
				}
			})
		}
	}
}

func TestAGroupListsItsLogsInPages(t *testing.T) {
	g, _ := newLoggedGroup(t)
	var want, got []ident.ID
	for i := range 9 {
		c := subscribeCommand("a")
		c.Bucket = testID('c', i)
		g.must(&Command{Op: OpCreateSpan, Bucket: c.Bucket, Span: &Span{Bucket: c.Bucket, Generation: 7}})
		if i%2 == 0 {
			g.must(c)
			want = append(want, c.Bucket)
		}
	}
	for a := (&Answer{Truncated: true}); a.Truncated && len(got) <= len(want); {
		a = g.ask(&Query{Op: QueryLogs, Max: 2, After: a.Next})
		for _, log := range a.Logs {
			got = append(got, log.Span.Bucket)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("listed %v, expected %v", got, want)
	}
}

func TestAMissingChangeIsCorruptionAndIsNotSkipped(t *testing.T) {
	for position := uint64(1); position <= 2; position++ {
		g, rows := newLoggedGroup(t, "a")
		g.must(g.inline("k", "1"))
		g.must(g.inline("k", "2"))
		if err := rows.Delete((&keys{prefix: spanPrefix(bucketA, "")}).logChange(position)); err != nil {
			t.Fatal(err)
		}
		if _, err := g.tryAsk(&Query{Op: QueryChanges}); !oerr.IsCorrupt(err) {
			t.Errorf("without change %d: %v", position, err)
		}
	}
}

// storeCalls counts the calls to a store. A scan counts as a read.
type storeCalls struct {
	host.ReadWriter
	reads, sets, tombstones int
}

func (s *storeCalls) Get(key []byte) ([]byte, bool, error) {
	s.reads++
	return s.ReadWriter.Get(key)
}
func (s *storeCalls) Set(key, value []byte) error {
	s.sets++
	return s.ReadWriter.Set(key, value)
}
func (s *storeCalls) Delete(key []byte) error {
	s.tombstones++
	return s.ReadWriter.Delete(key)
}

func (s *storeCalls) Iter(lower, upper []byte) (host.Iterator, error) {
	s.reads++
	return s.ReadWriter.Iter(lower, upper)
}

func (s *storeCalls) DeleteRange(lower, upper []byte) error {
	s.tombstones++
	return s.ReadWriter.DeleteRange(lower, upper)
}

func TestTheLogCostsOneRowPerWriteAndFewTombstones(t *testing.T) {
	store := newPebbleStore(t)
	g := newGroup(t, store)
	cost := func(c *Command) storeCalls {
		calls := &storeCalls{ReadWriter: store}
		g.store = calls
		g.must(c)
		return *calls
	}
	want := cost(g.inline("plain", "x"))
	want.sets++
	g.must(subscribeCommand("a"))
	for i := range 4000 {
		if got := cost(g.inline(fmt.Sprint(i), "x")); got != want {
			t.Fatalf("put %d: %+v, expected %+v", i, got, want)
		}
	}
	a, tombstones := g.notified("a"), 0
	for position := range uint64(1000) {
		tombstones += cost(advanceCommand(a, position)).tombstones
	}
	if trim := cost(trimCommand(1000)); tombstones != 1 || trim.tombstones != 1 || trim.reads > 20 {
		t.Errorf("cursor commits left %d tombstones, and dropping the rest cost %+v", tombstones, trim)
	}
	if left := len(g.changesAfter(0)); left == 0 || g.notified("a").Missed != uint64(3001-left) {
		t.Errorf("%d changes are left of %+v", left, g.changeLog())
	}
}

func TestTheLimitsOfLogCommands(t *testing.T) {
	for name, edit := range map[string]func(c *LogCommand, over int){
		"limit":    func(c *LogCommand, over int) { c.LimitBytes = int64(MinLogLimit - over) },
		"lifetime": func(c *LogCommand, over int) { c.LifetimeMS = int64(MaxWatchLifetimeMS + over) },
		"handled":  func(c *LogCommand, over int) { c.Advance.Handled = uint64(over) },
		"rules":    func(c *LogCommand, over int) { c.Subscribers[0].Config = make([]byte, MaxSubscriberConfig+over) },
		"name":     func(c *LogCommand, over int) { c.Subscribers[0].Name = strings.Repeat("n", MaxSubscriberText+over) },
		"twice":    func(c *LogCommand, over int) { c.Subscribers = slices.Repeat(c.Subscribers, 1+over) },
		"targets": func(c *LogCommand, over int) {
			for i := 1; i < MaxNotificationSubscribers+over; i++ {
				c.Subscribers = append(c.Subscribers, Subscriber{Name: fmt.Sprint(i)})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			g, _ := newLoggedGroup(t)
			at, over := subscribeCommand("a"), subscribeCommand("a")
			edit(&at.Log, 0)
			edit(&over.Log, 1)
			g.must(at)
			g.refused(oerr.InvalidArgument, over)
		})
	}
}

func TestALongOriginIsShortenedAndFailsNoWrite(t *testing.T) {
	g, _ := newLoggedGroup(t, "a")
	put := g.inline("k", "x")
	put.SetOrigin(Origin{Caller: strings.Repeat("é", MaxOriginText)}, 0)
	g.must(put)
	if got := g.changesAfter(0)[0].Origin.Caller; got != strings.Repeat("é", MaxOriginText/2) {
		t.Errorf("the caller is %q", got)
	}
}
