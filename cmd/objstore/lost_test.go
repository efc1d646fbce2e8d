package main

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"testing"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
)

// lostNode has three pages of one object each. The cursor grows by one byte with each.
type lostNode struct{ fakeNode }

func (lostNode) Lost(_ context.Context, after string) (admin.LostReport, error) {
	page := admin.LostReport{Objects: []admin.LostObject{{Bucket: "b", Key: "key" + after}}}
	if len(after) < 2 {
		page.Next = after + "+"
	}
	return page, nil
}

func TestAdminLostFollowsPagesUpToTheLimit(t *testing.T) {
	handler := servertest.Handler(t, server.Config{}, lostNode{})
	server := httptest.NewServer(handler)
	defer server.Close()
	_, dir := adminServer(t, nil)
	for flag, want := range map[string]string{"--limit=9": "key key+ key++ ", "--limit=2": "key key+ ++", "--after=++": "key++ "} {
		code, out, errs := run(t, nil, "admin", "lost", "--json", "--dir", dir, "--endpoint", server.URL, flag)
		var report admin.LostReport
		if err := json.Unmarshal([]byte(out), &report); code != 0 || err != nil {
			t.Fatalf("%s: status %d, %v: %s", flag, code, err, errs)
		}
		var got string
		for _, o := range report.Objects {
			got += o.Key + " "
		}
		got += report.Next
		if got != want {
			t.Errorf("%s: got keys and cursor %q, want %q", flag, got, want)
		}
	}
	if code, _, _ := run(t, nil, "admin", "lost", "--dir", dir, "--limit=0"); code != exitUsage {
		t.Errorf("--limit=0: status %d", code)
	}
}
