package metadata

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"
)

var sampleOrigin = Origin{RequestID: "17A", Caller: "alice", Address: "192.0.2.1", Replica: true}

func logCommands() []*Command {
	out := append(writeIDCommands()[:3],
		&Command{Op: OpCompleteUpload, Key: "k", Version: &Version{}, StatedTime: 5, IndexParts: true},
		&Command{Op: OpSetTags, Key: "k"}, &Command{Op: OpSetRetention, Key: "k"}, &Command{Op: OpSetLegalHold, Key: "k"})
	for _, c := range out {
		c.SetOrigin(sampleOrigin, ChangePost)
	}
	advance := LogCommand{LimitBytes: MinLogLimit, Advance: CursorAdvance{"a", testID('R', 1), 9, 8, 7}}
	return append(out, subscribeCommand("a", "b"), watchCommand("w", 0, 500), &Command{Op: OpAdvanceCursor, Log: advance},
		trimCommand(300), acknowledgeCommand(&logAnswer().Logs[0].Subscribers[0]))
}

func changesQuery() *Query { return &Query{Op: QueryChanges, Bucket: bucketA, Position: 300, Max: 2} }

func logAnswer() *Answer {
	s := Subscriber{Name: "n", Target: "t", Author: "a", Config: []byte("c"), Kind: SubscriberWatch, ID: testID('R', 1),
		Revision: testID('R', 2), Cursor: 1, Gaps: 2, Missed: 3, GapStart: 4, GapEnd: 5, Expires: 6, OldestTime: 7}
	return &Answer{
		Logs: []LogState{{Span: bigAnswer().Spans[0], BucketName: "b", BucketCreated: 1, Deleted: 2, Trimmed: 3, End: 4, Bytes: 5,
			LimitBytes: 6, OldestTime: 7, Subscribers: []Subscriber{s}}},
		Changes: []Change{{Position: 300, Kind: ChangeExpired, Key: "k", Version: VersionID{Seq: 3, ID: testID('V', 1)},
			DeleteMarker: true, Seq: 4, SpanSeq: 5, Versioning: 2, Size: 6, ETag: "e", Time: 8, Origin: sampleOrigin}},
	}
}

func logRows() (change, directory, span []byte) {
	a := logAnswer()
	sp := spanState{Span: a.Logs[0].Span, Log: spanLog{1, 2, 3, 4, 5, 6, 7, 8}}
	return appendChangeRow(nil, &a.Changes[0], 999), (&logDirectory{"b", 1, 2, a.Logs[0].Subscribers}).append(nil), sp.append(nil)
}

func logEncodings() string {
	change, directory, span := logRows()
	k := keys{prefix: spanPrefix(bucketA, "")}
	return fmt.Sprintf("j-change %x\nj-directory %x\ns-log %x\nkey-j %x %x %x\nquery-changes %x\nanswer-log %x\n", change, directory, span,
		bytes.Clone(k.logDirectory()), bytes.Clone(k.logConfig(&logAnswer().Logs[0].Subscribers[0])), k.logChange(300),
		changesQuery().Append(nil), logAnswer().Append(nil))
}

func TestALogAnswerComesBackFromItsEncoding(t *testing.T) {
	smallest := &Answer{Logs: []LogState{{Subscribers: make([]Subscriber, 9)}}}
	for _, want := range []*Answer{logAnswer(), smallest, {Logs: make([]LogState, 9)}, {Changes: make([]Change, 9)}} {
		if got, err := DecodeAnswer(want.Append(nil)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v, expected %+v", got, err, want)
		}
	}
}
