// Package arn formats and parses the names by which buckets refer to targets. It imports nothing
// of objstore.
package arn

import (
	"fmt"
	"strings"
)

// Kind is the protocol that a target speaks.
type Kind string

// The kinds of targets. S3 receives replicas, and the others receive notifications.
const (
	S3      Kind = "s3"
	Webhook Kind = "webhook"
	NATS    Kind = "nats"
)

// Valid reports whether k is one of the kinds above.
func (k Kind) Valid() bool { return k == S3 || k == Webhook || k == NATS }

// Format returns a target's ARN. Notification targets have the service "sqs", because mc chooses
// the XML element of a rule by the service.
func Format(name string, kind Kind) string {
	service := "sqs"
	if kind == S3 {
		service = "replication"
	}
	return fmt.Sprintf("arn:objstore:%s::%s:%s", service, name, kind)
}

// Parse reads an ARN, or a bare name, whose kind is empty. It ignores the partition, service and
// region, so a rule written for arn:minio:sqs:us-east-1:ingest:webhook needs no change.
func Parse(text string) (name string, kind Kind, err error) {
	switch f := strings.Split(strings.TrimSpace(text), ":"); {
	case len(f) == 1 && f[0] != "":
		return f[0], "", nil
	case len(f) == 6 && f[0] == "arn" && f[4] != "" && Kind(f[5]).Valid():
		return f[4], Kind(f[5]), nil
	case len(f) > 1 && strings.HasPrefix(f[1], "//"): // not repeated: it may hold a password
		return "", "", fmt.Errorf("a URL cannot be used as a target: %s", advice)
	}
	return "", "", fmt.Errorf("%.100q is not the ARN of a target: %s", text, advice)
}

const advice = "use the ARN that objstore admin target add or objstore admin target list prints"
