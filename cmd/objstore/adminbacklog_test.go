package main

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/internal/oerr"
)

const foreignText = "a\x1b[2J\nforged\tb"

// backlogNode answers according to the bucket's name. Its lists have two pages.
type backlogNode struct{ fakeNode }

func (backlogNode) Backlogs(_ context.Context, q admin.BacklogQuery) (list admin.BacklogList, _ error) {
	switch {
	case q.Bucket == "plain":
	case q.After == "" && q.Bucket == "silent":
		list.Next, list.Unanswered = "2", []admin.UnansweredGroup{{Group: 3, Error: foreignText}}
	case q.After == "":
		list.Next = "2"
	case q.Bucket == "":
		list.Backlogs = []admin.Backlog{{Bucket: "second", LastError: foreignText, Walk: &admin.ReplicationWalk{LastKey: foreignText}}}
	}
	return list, nil
}

func (backlogNode) ReplicationFailures(_ context.Context, _, after string) (admin.ReplicationFailures, error) {
	if after == "" {
		return admin.ReplicationFailures{Next: "2", Failures: []admin.ReplicationFailure{{Key: foreignText, Error: foreignText}}}, nil
	}
	return admin.ReplicationFailures{Failures: []admin.ReplicationFailure{{Key: "k", Reason: admin.FailureSkipped}}}, nil
}

func (backlogNode) ReplicationProgress(_ context.Context, bucket, _ string) (admin.ReplicationProgress, error) {
	if kind, ok := map[string]oerr.Kind{"plain": oerr.NoSuchEntity, "replaced": oerr.Conflict}[bucket]; ok {
		return admin.ReplicationProgress{}, oerr.Errorf("test", kind, "the cause")
	}
	return map[string]admin.ReplicationProgress{"arrived": {Arrived: true, Confirmed: true}, "unconfirmed": {Arrived: true},
		"blocked": {Attempted: true, Confirmed: true, Blocked: 1},
		"paused":  {Backlog: admin.Backlog{PausedBy: admin.PausedByOperator, LastError: foreignText}}}[bucket], nil
}

func (backlogNode) ChangeReplication(_ context.Context, bucket string, _ admin.ReplicationOp) (admin.Backlog, error) {
	return admin.Backlog{Bucket: bucket, PausedBy: map[string]string{"paused": admin.PausedByOperator}[bucket]}, nil
}

func TestBacklogCommandsHaveTheirExitStatusesAndEscapeForeignText(t *testing.T) {
	handler := servertest.Handler(t, server.Config{}, backlogNode{})
	server := httptest.NewServer(handler)
	defer server.Close()
	_, dir := adminServer(t, nil)
	for _, tc := range []struct {
		command string
		status  int
		text    string
	}{
		{"replication status", 0, "second"},
		{"replication status plain", 0, "has no replication rule"},
		{"replication status plain --json", 0, `"backlogs": []`},
		{"notification status silent", 3, "group 3 did not answer"},
		{"replication failed photos", 0, "replication resync photos"},
		{"replication failed photos --limit 1", 0, "--after 2"},
		{"replication failed photos --limit 0", 2, "--limit"},
		{"replication wait s3://arrived/", 0, "has arrived"},
		{"replication wait arrived --timeout=-1s", 2, "--timeout"},
		{"target set dr --rate 1GiB --key-file=", 2, "--key-file: the value is empty"},
		{"target set dr --rate 1GiB --remove-user=", 2, "--remove-user: the value is empty"},
		{"replication wait unconfirmed", 1, "does not confirm"},
		{"replication pause paused", 0, "Paused by an operator"},
		{"replication resume photos", 0, "photos"},
		{"replication resume paused", 5, "nothing is copied"},
		{"replication resync paused", 0, "Paused by an operator"},
		{"replication wait plain", 3, "the cause"},
		{"replication wait replaced", 3, "the cause"},
		{"replication wait slow --timeout 20ms", 4, "timed out after 20ms"},
		{"replication wait paused", 5, "Paused by an operator"},
		{"replication wait blocked --json", 6, `"arrived": false`},
	} {
		status, out, errs := run(t, nil, append(strings.Fields("admin "+tc.command), "--dir", dir, "--endpoint", server.URL)...)
		out += errs
		if status != tc.status || !strings.Contains(out, tc.text) || strings.Contains(out, "\x1b") || strings.Contains(out, "[2J\n") {
			t.Errorf("%s: status %d, want %d and %q:\n%s", tc.command, status, tc.status, tc.text, out)
		}
	}
}
