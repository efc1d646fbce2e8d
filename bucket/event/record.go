package event

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"time"

	"objstore/internal/ident"
	"objstore/metadata"
)

const timeLayout = "2006-01-02T15:04:05.000Z"

// Message is the body of a notification.
type Message struct{ Records []Record }

// Record is one event in S3's format.
type Record struct {
	EventVersion      string   `json:"eventVersion"`
	EventSource       string   `json:"eventSource"`
	Region            string   `json:"awsRegion"`
	EventTime         string   `json:"eventTime"`
	EventName         string   `json:"eventName"` // without "s3:"
	UserIdentity      Identity `json:"userIdentity"`
	RequestParameters struct {
		SourceIPAddress string `json:"sourceIPAddress"`
	} `json:"requestParameters"`
	ResponseElements struct {
		RequestID string `json:"x-amz-request-id"`
		HostID    string `json:"x-amz-id-2"` // empty, but parsers require it
	} `json:"responseElements"`
	S3 struct {
		SchemaVersion   string `json:"s3SchemaVersion"`
		ConfigurationID string `json:"configurationId"`
		Bucket          Bucket `json:"bucket"`
		Object          Object `json:"object"`
	} `json:"s3"`
}

// Identity names a user.
type Identity struct {
	PrincipalID string `json:"principalId"`
}

// Bucket is the bucket of a Record.
type Bucket struct {
	Name  string   `json:"name"`
	Owner Identity `json:"ownerIdentity"`
	ARN   string   `json:"arn"`
}

// Object is the version that a Record is about. Removals have neither a size nor an ETag.
type Object struct {
	Key       string `json:"key"` // encoded as a form value, except for slashes
	Size      *int64 `json:"size,omitempty"`
	ETag      string `json:"eTag,omitempty"`
	VersionID string `json:"versionId,omitempty"`
	Sequencer string `json:"sequencer"`
}

// Source describes the change log that events come from. Times are in Unix milliseconds.
//
// Receivers drop an event whose ID they know, or whose sequencer is below the key's last one.
// A position alone would not do: a recovery takes it back, and a recreated bucket starts at 1.
// Both values therefore begin with the recovery's time, followed by the bucket's ID or creation time.
type Source struct {
	Region        string
	Bucket        string
	BucketID      ident.ID
	BucketCreated int64
	Owner         string // the canonical ID; may be empty
	RecoveryTime  int64  // 0 if there was none
}

// ID is the same for each attempt to send a change to a target. It differs between targets, because
// two may publish to one JetStream stream, which would drop the second message as a repeat.
func (s Source) ID(c *metadata.Change, target string) string {
	return fmt.Sprintf("%d-%s-%d-%s", s.RecoveryTime, s.BucketID, c.Position, target)
}

// Record returns the event for a change that a Filter has selected.
func (s Source) Record(c *metadata.Change, ruleID string) Record {
	r := Record{EventVersion: "2.1", EventSource: "aws:s3", Region: s.Region,
		EventTime: time.UnixMilli(c.Time).UTC().Format(timeLayout), EventName: names[c.Kind],
		UserIdentity: Identity{cmp.Or(c.Origin.Caller, "Anonymous")}}
	r.RequestParameters.SourceIPAddress, r.ResponseElements.RequestID = c.Origin.Address, c.Origin.RequestID
	r.S3.SchemaVersion, r.S3.ConfigurationID = "1.0", ruleID
	r.S3.Bucket = Bucket{s.Bucket, Identity{s.Owner}, "arn:aws:s3:::" + s.Bucket}
	o := &r.S3.Object
	o.Key = strings.ReplaceAll(url.QueryEscape(c.Key), "%2F", "/")
	o.Sequencer = fmt.Sprintf("%012X%012X%016X", s.RecoveryTime, s.BucketCreated, c.Position)
	if c.Versioning != metadata.VersioningOff {
		o.VersionID = c.Version.String()
	}
	switch c.Kind {
	case metadata.ChangeDelete, metadata.ChangeMarker:
	case metadata.ChangeExpired, metadata.ChangeExpiryMarker:
		const service = "s3.amazonaws.com" // receivers that were written for S3 expect this
		r.UserIdentity.PrincipalID, r.RequestParameters.SourceIPAddress = service, service
	default:
		o.Size, o.ETag = new(c.Size), c.ETag
	}
	return r
}

// TestRecord has every field of an upload's record. No bucket can have the name in it.
func TestRecord(now time.Time) Record {
	c := metadata.Change{Key: "test", ETag: "d41d8cd98f00b204e9800998ecf8427e", Time: now.UnixMilli(),
		Origin: metadata.Origin{RequestID: "test", Caller: "objstore", Address: "127.0.0.1"}}
	r := Source{Region: "us-east-1", Bucket: "objstore_test"}.Record(&c, "test")
	r.EventName = "TestEvent"
	return r
}

// TestMessage returns S3's test message with a list of records, so that a receiver may treat it as
// either kind.
func TestMessage(now time.Time, records []Record) []byte {
	message, _ := json.Marshal(struct { // strings and numbers cannot fail
		Service, Event, Time string
		Records              []Record
	}{"objstore", "s3:TestEvent", now.UTC().Format(timeLayout), records})
	return message
}
