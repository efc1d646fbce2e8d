package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/cmd/objstore/devcluster"
	"objstore/internal/oerr"
)

const controlCharacters = "\x1b\r\a\x7f\u009b\u202e\u2066"

func TestAKeyStaysTextInTablesJSONAndErrors(t *testing.T) {
	const key = controlCharacters + "\nforged\tline"
	_, dir := adminServer(t, nil)
	_, table, _ := run(t, nil, "admin", "object", "b/"+key, "--dir", dir)
	if !strings.Contains(table, `\u2066\nforged\tline"`) {
		t.Errorf("table: %q", table)
	}
	_, document, _ := run(t, nil, "admin", "object", "b/"+key, "--dir", dir, "--json")
	var report admin.ObjectReport
	if err := json.Unmarshal([]byte(document), &report); err != nil || report.Key != key {
		t.Errorf("JSON: %q, %v", document, err)
	}
	_, dir = adminServer(t, oerr.Errorf("test", oerr.Internal, "cannot read %s", key))
	_, _, message := run(t, nil, "admin", "info", "--dir", dir)
	if all := table + document + message; strings.ContainsAny(all, controlCharacters) {
		t.Errorf("printed %q", all)
	}
}

func TestEveryCommandEscapesItsErrors(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		_, _, errs := run(t, nil, append(strings.Fields(shortPath(c)), "--x"+controlCharacters)...)
		if !strings.Contains(errs, `\u202e`) || strings.ContainsAny(errs, controlCharacters) {
			t.Errorf("%s printed %q", c.CommandPath(), errs)
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(newRoot(env{}))
}

func TestCommandsDoNotRepeatSecrets(t *testing.T) {
	const secret = "7357735773577357"
	url, _ := adminServer(t, nil)
	url = strings.Replace(url, "://", "://user:"+secret+"@", 1)
	for _, c := range []struct{ variable, command, want string }{
		{"OBJ_S3_RDMA_DC_KEY=0x" + secret, "config", "**redacted**"},
		{"OBJ_S3_RDMA_DC_KEY=z" + secret, "config", "invalid key"},
		{"OBJ_ROOT_SECRET_KEY=" + secret + " # root", "config", "line of its own"},
		{"OBJ_RACK=a OBJ_ROOT_SECRET_KEY=" + secret, "config", "OBJ_RACK: invalid"},
		{"AWS_SECRET_ACCESS_KEY=" + secret, "version " + secret, "no arguments"},
		{"", "version objt1." + strings.Repeat(secret, 4), "objt1.**redacted**"},
		{"", "admin backup verify none --key-file AGE-SECRET-KEY-PQ-1" + secret, "KEY-**redacted**"},
		{"", "admin info --endpoint " + url, "not root"},
		{"", "healthcheck --endpoint " + url, "admin port"},
		{"", "healthcheck --check live --endpoint " + url, ": live"},
	} {
		environ := []string{"AWS_ACCESS_KEY_ID=other", "AWS_SECRET_ACCESS_KEY=other", c.variable}
		_, out, errs := run(t, environ, strings.Fields(c.command)...)
		out += errs
		if strings.Contains(out, secret) || !strings.Contains(out, c.want) {
			t.Errorf("%s %s printed %q, want %q", c.variable, c.command, out, c.want)
		}
	}
}

func TestTheGreetingHidesASuppliedSecret(t *testing.T) {
	likeGenerated := strings.Repeat("S", 40)
	for secret, environ := range map[string][]string{
		likeGenerated:           {"OBJ_ROOT_ACCESS_KEY=root", "OBJ_ROOT_SECRET_KEY=" + likeGenerated},
		"from-an-earlier-start": nil,
	} {
		var out strings.Builder
		greet(env{environ: environ, out: &out}, "dev-data",
			&devcluster.State{SecretKey: secret, Nodes: []devcluster.NodeState{{Name: "n1"}}}, false)
		if strings.Contains(out.String(), secret) || !strings.Contains(out.String(), "credentials.json") {
			t.Error(out.String())
		}
	}
}

func TestACommentAfterAValueIsRefused(t *testing.T) {
	for variable, want := range map[string]int{
		"OBJ_AUDIT_LOG=/var/log/audit.log # audit": exitUsage,
		"OBJ_LOG_LEVEL=info\t#usual":               exitUsage,
		"OBJ_AUDIT_LOG=objstore-audit#1":           exitOK,
	} {
		environ := []string{"OBJ_ROOT_ACCESS_KEY=root", "OBJ_ROOT_SECRET_KEY=#with#hashes", variable}
		code, _, errs := run(t, environ, "config")
		if code != want || (want != exitOK && !strings.Contains(errs, "line of its own")) {
			t.Errorf("%s: status %d: %s", variable, code, errs)
		}
	}
	_, _, errs := run(t, nil, "server", "--tls-cert", "without-key", t.TempDir(), "#", "drives")
	if !strings.Contains(errs, "looks like a comment") {
		t.Errorf("a comment among the data folders: %s", errs)
	}
}

func TestAnImportedSecretIsNotPrinted(t *testing.T) {
	const key = `{"access_key":"IMPORTED","secret_key":"imported-secret"}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/user" {
			fmt.Fprint(w, `{"key":`+key+`}`)
		} else {
			fmt.Fprint(w, key)
		}
	}))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte(key), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"key create alice", "key create alice --json", "user add alice"} {
		code, out, errs := run(t, []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"},
			append(strings.Fields("admin "+command), "--key-file", file, "--endpoint", server.URL)...)
		forProgram := strings.HasSuffix(command, "--json") // programs rely on the field
		if code != exitOK || !strings.Contains(out, "IMPORTED") || strings.Contains(out+errs, "imported-secret") != forProgram {
			t.Errorf("%s: status %d: %s%s", command, code, out, errs)
		}
	}
}

func TestDevDoesNotCallNodesReadyThatWaitForFinalizing(t *testing.T) {
	for _, needsFinalize := range []bool{false, true} {
		var out strings.Builder
		greet(env{out: &out}, "my data", &devcluster.State{Nodes: []devcluster.NodeState{{Name: "n1"}}}, needsFinalize)
		first, _, _ := strings.Cut(out.String(), "\n")
		if strings.Contains(first, "ready") == needsFinalize || strings.HasSuffix(first, "finalize --dir 'my data'") != needsFinalize {
			t.Errorf("with needsFinalize %t: %s", needsFinalize, first)
		}
	}
}
