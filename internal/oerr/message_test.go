package oerr

import (
	"errors"
	"fmt"
	"testing"
)

func TestMessagesForPeopleNameNoOperation(t *testing.T) {
	for want, err := range map[string]error{
		"":                                   nil,
		"plain":                              errors.New("plain"),
		"no bucket b":                        Wrap("router.query", Errorf("admin.object", NoSuchBucket, "no bucket %s", "b")),
		"drive 3: full of it":                Wrap("ready", fmt.Errorf("drive 3: %w", E("store.create", DriveFull, errors.New("full of it")))),
		"one\nport 2: two":                   Wrap("a.b", errors.Join(Errorf("c.d", Internal, "one"), fmt.Errorf("port 2: %w", Errorf("c.d", Busy, "two")))),
		"no such key":                        E("a.b", NoSuchKey, nil),
		"node n1: deadline exceeded":         fmt.Errorf("node n1: %w", Wrap("c.d", E("a.b", DeadlineExceeded, nil))),
		"cannot be read: one; nor that: two": fmt.Errorf("cannot be read: %w; nor that: two", E("x.y", Internal, errors.New("one"))),
	} {
		if got := Message(err); got != want {
			t.Errorf("message of %v: %q, expected %q", err, got, want)
		}
	}
}
