package arn

import (
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"arn:objstore:replication::dr:s3":            "dr s3",
		"\n arn:minio:sqs:us-east-1:ingest:webhook ": "ingest webhook",
		"bus": "bus ",
		"":    " ", "arn:aws:iam::123:role/x": " ", "arn:aws:sqs:us-east-1:123:queue": " ", "arn:objstore:sqs:::nats": " ",
		"https://u:hunter2@host": " ",
	} {
		name, kind, err := Parse(text)
		if name+" "+string(kind) != want || (err != nil) != (name == "") || (err != nil && strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%q: %q, %q, %v", text, name, kind, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("arn:objstore:sqs::bus:nats")
	f.Fuzz(func(t *testing.T, text string) {
		if name, kind, _ := Parse(text); kind != "" {
			if n, k, err := Parse(Format(name, kind)); n != name || k != kind {
				t.Errorf("%q became %q, %q, %v", text, n, k, err)
			}
		}
	})
}
