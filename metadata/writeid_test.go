package metadata

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

// The clocks of these tests count seconds from writeEpoch, at which a period begins.
const (
	writeEpoch  = 1_800_000_000
	hourSeconds = 3600
	yearSeconds = 365 * 24 * hourSeconds
)

func testWriteID(n int, deadline int64) WriteID {
	return WriteID{testID('W', n), writeEpoch + deadline}
}

func attemptAt(now int64, id WriteID, c *Command) *Command {
	c.Now, c.WriteID = (writeEpoch+now)*1000, id
	return c
}

func writeIDCommands() []*Command {
	id := testWriteID(1, 60)
	return []*Command{
		{Op: OpPut, Key: "k", Version: &Version{ID: testID('V', 1)}, WriteID: id},
		{Op: OpDelete, Key: "k", StatedTime: 5, WriteID: id},
		{Op: OpDeleteVersion, Key: "k", Target: VersionID{Null: true}, WriteID: id},
		{Op: OpTrimWrites},
	}
}

func repeatedResult() *Result {
	r := versionedResult()
	r.Repeated, r.Checksums = true, []Checksum{{Algorithm: 1, Value: []byte("crc!")}}
	r.Encryption = Encryption{Mode: SSEC, Salt: sse.Salt{1}, KeyID: testID('K', 1)}
	return r
}

func writeIDRows() (outcome, window []byte) {
	w := writeWindow{[]writePeriod{{deadlineRange{300, 310}, 7}}, []deadlineRange{{1, 2}}}
	return appendWriteRow(nil, writeShape{OpDeleteVersion, 3, VersionID{Null: true}}, repeatedResult()), w.append(nil)
}

// writeState returns the y/ row, after checking its limits and its count of the w/ rows.
func (g *group) writeState() writeWindow {
	g.t.Helper()
	x := reader{r: g.store, k: keys{prefix: spanPrefix(bucketA, "")}}
	w, err := x.writeWindow()
	if err != nil {
		g.t.Fatal(err)
	}
	var extra int64
	lower, upper := x.k.bounds(tagWrite)
	err = scan(g.store, lower, upper, func(_, _ []byte) (bool, error) {
		extra++
		return true, nil
	})
	for _, p := range w.periods {
		extra -= p.rows
	}
	if err != nil || extra != 0 || len(w.periods) > maxWritePeriods || len(w.trimmed) > maxTrimmedRanges {
		g.t.Fatalf("window %+v with %d uncounted rows: %v", w, extra, err)
	}
	return w
}

// freshWrite returns a put with a new ID and a lifetime of a minute.
func (g *group) freshWrite(now int64) *Command {
	c := g.inline("k", "x")
	return attemptAt(now, testWriteID(g.ids, now+60), c)
}

func TestALateAttemptGetsTheFirstResultAndChangesNothing(t *testing.T) {
	writes := map[string]func(g *group) *Command{
		"inline":      func(g *group) *Command { return g.inline("k", "a") },
		"blob":        func(g *group) *Command { return g.big("k", g.blob(1)) },
		"delete":      func(*group) *Command { return &Command{Op: OpDelete, Key: "k"} },
		"delete null": func(*group) *Command { return &Command{Op: OpDeleteVersion, Key: "k", Target: VersionID{Null: true}} },
		"create": func(g *group) *Command {
			c := g.inline("k", "a")
			c.Precondition.IfNoneMatchAny = true
			return c
		},
		"if-match": func(*group) *Command {
			return &Command{Op: OpDelete, Key: "k", Precondition: Precondition{IfMatch: []string{"later"}}}
		},
	}
	for name, write := range writes {
		for _, versioning := range []uint8{VersioningOff, VersioningEnabled, VersioningSuspended} {
			for _, exists := range []bool{false, true} {
				t.Run(fmt.Sprint(name, "/", versioning, "/", exists), func(t *testing.T) {
					rows := hosttest.NewRows()
					g, id := newGroup(t, rows), testWriteID(1, 60)
					if exists {
						g.must(g.inline("k", "old"))
					}
					if versioning != VersioningOff {
						g.configure(SetVersioning, BucketSettings{Versioning: versioning})
					}
					want := g.do(attemptAt(0, id, write(g)))
					if refused := name == "if-match" || (name == "create" && exists); want.Repeated || refused != (want.Code != 0) {
						t.Fatalf("the first attempt got %+v", want)
					}
					g.index += 3 * dedupEpoch
					g.must(g.inline("k", "later"))
					before := rows.Dump()
					got := g.do(attemptAt(61, id, write(g)))
					want.Repeated = true
					want.Index = got.Index
					want.Detail = ""
					if !reflect.DeepEqual(got, want) {
						t.Errorf("got %+v, want %+v", got, want)
					}
					after := rows.Dump()
					for key, value := range after {
						if (key[0] != groupDedup && before[key] != value) || len(after) != len(before)+1 {
							t.Fatalf("row %q changed, or one was removed", key)
						}
					}
				})
			}
		}
	}
}

func TestAWriteIDNamesOneWriteOfOneKey(t *testing.T) {
	g, id := newGroup(t, hosttest.NewRows()), testWriteID(1, 60)
	g.must(attemptAt(0, id, g.inline("k", "")))
	g.refused(oerr.WriteMismatch, attemptAt(0, id, g.inline("k", "longer")))
	g.refused(oerr.WriteMismatch, attemptAt(0, id, &Command{Op: OpDelete, Key: "k"}))
	if g.must(attemptAt(0, id, &Command{Op: OpDeleteVersion, Key: "other", Target: VersionID{Null: true}})).Repeated {
		t.Error("another key shares the outcome")
	}
	g.refused(oerr.WriteMismatch, attemptAt(0, id, &Command{Op: OpDeleteVersion, Key: "other", Target: VersionID{Seq: 1, ID: id.ID}}))
	if g.fill(&Command{Op: OpSetTags, Key: "k", WriteID: id}).Validate() == nil {
		t.Error("another op ignores the ID")
	}
}

func TestARefusalOfOneAttemptDoesNotBindTheNext(t *testing.T) {
	g, id := newGroup(t, hosttest.NewRows()), testWriteID(1, MaxWriteLifetimeSeconds)
	x := g.blob(0)
	g.must(&Command{Op: OpAbandon, Key: "k", Blobs: []ident.ID{x.ID}})
	g.refused(oerr.WriteTooEarly, attemptAt(-1, id, g.big("k", x)))
	g.refused(oerr.Abandoned, attemptAt(0, id, g.big("k", x)))
	g.refused(oerr.WriteExpired, attemptAt(MaxWriteLifetimeSeconds+1, id, g.big("k", g.blob(0))))
	if g.must(attemptAt(MaxWriteLifetimeSeconds, id, g.big("k", g.blob(0)))).Repeated {
		t.Error("the write was skipped")
	}
	g.writeState()
}

func TestNoClockAppliesAWriteTwice(t *testing.T) {
	steps := []int64{0, 1, 59, 299, 300, 1000, hourSeconds, yearSeconds / 100}
	for seed := range uint64(20) {
		g, rng := newGroup(t, hosttest.NewRows()), rand.New(rand.NewPCG(seed, 0))
		var applied []WriteID
		var now int64
		for n := range 200 {
			step := steps[rng.IntN(len(steps))]
			if rng.Uint64N(10) < seed%11 {
				now -= step
			} else {
				now += step
			}
			id := testWriteID(n, now+rng.Int64N(MaxWriteLifetimeSeconds))
			if g.do(attemptAt(now, id, g.inline("k", "x"))).Code == 0 {
				applied = append(applied, id)
			} else if seed == 0 {
				t.Fatal("a write was refused, although the clock never stepped back")
			}
			old := applied[rng.IntN(len(applied))]
			r := g.do(attemptAt(old.Deadline-writeEpoch, old, g.inline("k", "x")))
			if !r.Repeated && r.Code != 1+uint8(oerr.WriteExpired) {
				t.Fatalf("seed %d, step %d: a second attempt got %+v", seed, n, r)
			}
			g.writeState()
		}
	}
}

func TestAClockThatWasAheadBlocksOnlyTheDeadlinesThatItUsed(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	const hours = 3 * maxTrimmedRanges
	for _, from := range []int64{0, yearSeconds, hours * hourSeconds} { // right, ahead and right again
		for hour := range int64(hours) {
			g.must(g.freshWrite(from + hour*hourSeconds))
		}
	}
	for now := int64(yearSeconds - 2*hourSeconds); now < yearSeconds; now += 60 {
		g.must(g.freshWrite(now))
	}
	g.refused(oerr.WriteExpired, g.freshWrite(yearSeconds))
	g.must(g.freshWrite(yearSeconds + hours*hourSeconds))
}

func TestAFullPeriodRefusesOnlyItsOwnNewWrites(t *testing.T) {
	g, id := newGroup(t, hosttest.NewRows()), testWriteID(0, 60)
	w := writeWindow{periods: []writePeriod{{deadlineRange{id.Deadline, id.Deadline}, maxPeriodWrites - 1}}}
	if err := g.store.Set(append(spanPrefix(bucketA, ""), tagWriteWindow), w.append(nil)); err != nil {
		t.Fatal(err)
	}
	g.must(attemptAt(0, id, g.inline("k", "x")))
	g.refused(oerr.Busy, g.freshWrite(0))
	g.must(attemptAt(0, id, g.inline("k", "x")))
	g.must(g.inline("k", "x"))
	g.must(g.freshWrite(writePeriodSeconds - 60))
}

func TestOutcomesGoWithTheirPeriodOrTheirBucket(t *testing.T) {
	g := newGroup(t, newPebbleStore(t))
	g.must(g.freshWrite(0))
	g.must(g.freshWrite(writePeriodSeconds - 1))
	var left []int
	for _, now := range []int64{writePeriodSeconds - 1, writePeriodSeconds, 2 * writePeriodSeconds} {
		g.must(attemptAt(now, WriteID{}, &Command{Op: OpTrimWrites}))
		left = append(left, len(g.writeState().periods))
	}
	if !slices.Equal(left, []int{2, 1, 0}) {
		t.Errorf("periods after each trim: %v", left)
	}
	g.must(attemptAt(hourSeconds, testWriteID(0, hourSeconds), &Command{Op: OpDelete, Key: "k"}))
	g.must(&Command{Op: OpSealSpan})
	g.must(&Command{Op: OpDropSpan})
	if w := g.writeState(); len(w.periods)+len(w.trimmed) > 0 {
		t.Errorf("a deleted bucket has %+v", w)
	}
}
