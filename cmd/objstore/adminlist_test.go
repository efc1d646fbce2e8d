package main

import (
	"context"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/internal/config"
)

// listedNode has no nodes, one drive in use and one removed.
type listedNode struct{ fakeNode }

func (listedNode) Info(context.Context) (admin.Info, error) {
	return admin.Info{Drives: []admin.DriveInfo{{ID: 1, State: "removed", Path: "/gone"}, {ID: 2, State: "active", Path: "/here"}}}, nil
}

func TestListsAndSettingsComeFromTheNode(t *testing.T) {
	const secret = "never-print-this-secret"
	settings, err := config.Load([]string{"OBJ_LOG_LEVEL=warn", "OBJ_ROOT_ACCESS_KEY=rootkey1", "OBJ_ROOT_SECRET_KEY=" + secret})
	if err != nil {
		t.Fatal(err)
	}
	settings.AuditLog = "/log/\x1b[2J"
	h := servertest.Handler(t, server.Config{Settings: settings}, listedNode{})
	server := httptest.NewServer(h)
	defer server.Close()
	shell := []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "OBJ_LOG_LEVEL=debug"}
	for command, want := range map[string]string{
		"node list":         `^NODE +NAME.*\n$`,
		"node list --json":  `^\[\]\n$`,
		"drive list":        `^DRIVE +NODE.*\n2 .*/here\n$`,
		"drive list --json": `(?s)^\[.*"path": "/here"`,
		"config":            `(?s)OBJ_LOG_LEVEL +warn \*.*"/log/\\x1b\[2J".*OBJ_ROOT_SECRET_KEY +\*\*redacted`,
		"config --json":     `(?s)^\[.*"OBJ_LOG_LEVEL",\s+"value": "warn"`,
	} {
		code, out, errs := run(t, shell, strings.Fields("admin "+command+" --endpoint "+server.URL)...)
		if code != exitOK || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("%s: status %d, no match of %s:\n%s%s", command, code, want, out, errs)
		}
		for _, hidden := range []string{secret, "/gone", "\x1b"} {
			if strings.Contains(out, hidden) {
				t.Errorf("%s printed %q", command, hidden)
			}
		}
	}
}
