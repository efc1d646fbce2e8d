package event

import (
	"encoding/json"
	"testing"

	"objstore/internal/ident"
	"objstore/metadata"
)

func TestARecordHasTheShapeOfS3(t *testing.T) {
	s := Source{Region: "eu-1", Bucket: "b", BucketCreated: 0xB, Owner: "o", RecoveryTime: 0xA}
	c := &metadata.Change{Position: 0xC, Kind: metadata.ChangePut, Key: "a b/ü+%2F&", ETag: "e", Time: 1500,
		Version: metadata.VersionID{Null: true}, Origin: metadata.Origin{RequestID: "r", Caller: "ann", Address: "::1"}}
	const want = `{"Records":[{"eventVersion":"2.1","eventSource":"aws:s3","awsRegion":"eu-1",` +
		`"eventTime":"1970-01-01T00:00:01.500Z","eventName":"ObjectCreated:Put","userIdentity":{"principalId":"ann"},` +
		`"requestParameters":{"sourceIPAddress":"::1"},"responseElements":{"x-amz-request-id":"r","x-amz-id-2":""},` +
		`"s3":{"s3SchemaVersion":"1.0","configurationId":"rule","bucket":{"name":"b","ownerIdentity":{"principalId":"o"},` +
		`"arn":"arn:aws:s3:::b"},"object":{"key":"a+b/%C3%BC%2B%252F%26","size":0,"eTag":"e",` +
		`"sequencer":"00000000000A00000000000B000000000000000C"}}}]}`
	if got, _ := json.Marshal(Message{[]Record{s.Record(c, "rule")}}); string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	c.Kind, c.Versioning = metadata.ChangeDelete, metadata.VersioningSuspended
	if o := s.Record(c, "").S3.Object; o.Size != nil || o.ETag != "" || o.VersionID != "null" {
		t.Errorf("a removal has the object %+v", o)
	}
}

func TestSequencersRiseAndIDsDifferWhenPositionsStartAgain(t *testing.T) {
	first, recreated := Source{BucketID: ident.New(), BucketCreated: 15}, Source{BucketID: ident.New(), BucketCreated: 16}
	restored := first
	restored.RecoveryTime = 1
	last, ids := "", map[string]bool{}
	for _, s := range []Source{first, recreated, restored} {
		for _, position := range []uint64{1, 15, 16, 1 << 63} {
			c := &metadata.Change{Position: position}
			next := s.Record(c, "").S3.Object.Sequencer
			if next <= last {
				t.Errorf("%s follows %s", next, last)
			}
			last = next
			ids[s.ID(c, "one")] = true
			ids[s.ID(c, "two")] = true
		}
	}
	if len(ids) != 3*4*2 {
		t.Errorf("only %d IDs differ", len(ids))
	}
}
