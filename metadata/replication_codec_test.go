package metadata

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"

	"objstore/internal/oerr"
)

func replicationAnswer() *Answer {
	state := ReplicationState{*ruleFor("a/"), testID('R', 1), 2, 3, 4, true, Walk{5, 6, 7, 8, "w", 9}, Walk{10, 11, 12, 13, "", 0},
		14, 15, "", 0, 0, 0, 16, 17, RetryTotal{18, 19, 20}, RetryTotal{21, 22, 23}, RetryTotal{24, 25, 26}}
	retry := Retry{"k", RetryConflict, 1, 2, 3, 4, 5, "error", VersionID{Null: true}}
	return &Answer{Version: &Version{ID: testID('V', 1), changed: lastChange{300, true, false, true}},
		Replication: &ReplicationAnswer{ReplicationFailed, state, []byte("<x/>"), []Retry{retry}, []string{"k"}}}
}

func replicationCommands() []*Command {
	commands := []*Command{
		ruleCommand(nil),
		{Op: OpSetReplication, Log: LogCommand{BucketName: "b"},
			Replication: &ReplicationCommand{Rule: ruleFor("a/"), Document: []byte("<x/>"), Recovery: 1}},
		{Op: OpControlReplication, Replication: &ReplicationCommand{Action: RetargetReplication, Recovery: 1,
			Incarnation: testID('I', 2), Progress: ReplicationProgress{Revision: 4}}},
		progressCommand(ReplicationProgress{4, 1, []string{"r"}, replicationAnswer().Replication.Retries,
			[]SkippedVersion{{"s", VersionID{Null: true}, "why"}}, 4, "w", 5, true}),
	}
	g := group{ids: 100}
	for _, c := range commands {
		g.fill(c)
	}
	return commands
}

func replicationRows() [][]byte {
	a := replicationAnswer()
	return [][]byte{a.Replication.State.appendStored([]byte{rowVersion}), appendRetry([]byte{rowVersion}, &a.Replication.Retries[0]),
		appendVersionRow(nil, a.Version), (&spanState{Replicates: true}).append(nil)}
}

func TestReplicationEncodingsKeepEveryField(t *testing.T) {
	identify := &Command{Op: OpControlReplication, Replication: &ReplicationCommand{Action: IdentifyDestination, Destination: "d"}}
	for _, want := range append(replicationCommands(), identify) {
		if got, err := DecodeCommand(want.Append(nil)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v, expected %+v", got, err, want)
		}
	}
	if got, err := DecodeAnswer(replicationAnswer().Append(nil)); err != nil || !reflect.DeepEqual(got, replicationAnswer()) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestTheFieldsOfLevel5FollowTheReleasedOnes(t *testing.T) {
	want := replicationAnswer()
	s := &want.Replication.State
	s.Destination, s.Emptied = "d", 2
	s.ResolvedBefore, s.ResolvedAt = 3, 4
	encoded := append(replicationAnswer().Append(nil), 1, 1, 'd', 2, 3, 4)
	if got, err := DecodeAnswer(encoded); err != nil || !reflect.DeepEqual(got, want) || !bytes.Equal(want.Append(nil), encoded) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestLimitsOfReplicationCommands(t *testing.T) {
	g := newReplicatedGroup(t)
	long := strings.Repeat("k", MaxKeyLen)
	largest := slices.Repeat([]Retry{{Key: long, Reason: RetryRefused, Error: long}}, MaxProgressRows)
	g.catchUp(largest...)
	for _, c := range []*Command{
		ruleCommand(&ReplicationRule{}),
		ruleCommand(ruleFor(make([]string, MaxReplicationFilters+1)...)),
		ruleCommand(ruleFor(strings.Repeat("p", MaxReplicationPrefixes+1))),
		{Op: OpControlReplication},
		g.progress(ReplicationProgress{Retries: largest, Resolved: []string{"k"}}),
		g.progress(ReplicationProgress{Retries: []Retry{{Key: "k", Reason: RetrySkipped}}}),
		g.progress(ReplicationProgress{Resolved: []string{""}}),
		g.progress(ReplicationProgress{Skipped: []SkippedVersion{{Key: "k"}}}),
		progressCommand(ReplicationProgress{Revision: g.replicationState().Revision, Cursor: 1}),
	} {
		g.refused(oerr.InvalidArgument, c)
	}
}

// The input is tried as each row, as an answer, and as a command for a span that has a rule.
func FuzzReplicationEncodings(f *testing.F) {
	for _, c := range replicationCommands() {
		f.Add(c.Append(nil))
	}
	for _, b := range append(replicationRows(), replicationAnswer().Replication.append(nil)) {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		same := func(again []byte) {
			if !bytes.Equal(again, b) {
				t.Fatalf("%x decodes, but encodes to %x", b, again)
			}
		}
		if s, err := decodeReplicationRow(b); err == nil {
			same(s.appendStored([]byte{rowVersion}))
		}
		if r, err := decodeRetryRow(b); err == nil {
			same(appendRetry([]byte{rowVersion}, &r))
		}
		d := newDec("test", oerr.InvalidArgument, b)
		a := readReplicationAnswer(d)
		if d.end() == nil {
			same(a.append(nil))
		}
		if c, err := DecodeCommand(b); err == nil && c.Replication != nil {
			same(c.Append(nil))
			g := newReplicableGroup(t)
			id := g.newVersion("k")
			g.setRule(ruleFor(""))
			g.newVersion("k")
			g.do(c)
			g.statusOf("k", id) // these fail if the rows are inconsistent
			g.replicationState()
		}
	})
}
