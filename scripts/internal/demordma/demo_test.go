package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"unicode/utf8"

	"objstore/client"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestEveryRegularFileGetsADistinctValidKey(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.MkdirAll("in/own", 0o700), os.Symlink("in", "link"), os.Symlink(".", "in/loop"), syscall.Mkfifo("in/pipe", 0o600))
	for name, size := range map[string]int64{"empty": 0, "a\xff": 1, "a\xfe": 1, "b\x01\n%20?#": partBytes + 1, "own/log": 9} {
		must(t, os.WriteFile("in/"+name, nil, 0o600), os.Truncate("in/"+name, size))
	}
	set, err := listFiles([]string{"link"}, "in/own")
	must(t, err)
	if len(set.list) != 4 || set.bodies != 4 || set.skipped != 2 || set.bytes != partBytes+3 || set.largeBytes != partBytes {
		t.Errorf("got %#v", set)
	}
	seen := map[string]bool{}
	for _, f := range set.list {
		if seen[f.key] || !utf8.ValidString(f.key) || strings.Contains(f.key, "\x01") {
			t.Errorf("%q has the key %q", f.path, f.key)
		}
		seen[f.key] = true
	}
	if _, err := listFiles([]string{"in/empty"}, "own"); err == nil {
		t.Error("accepted files without any data")
	}
	if _, err := listFiles([]string{"missing"}, "own"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing folder gave %v", err)
	}
}

func TestVerifyRejectsWrongBytesAndHTTP(t *testing.T) {
	f := file{path: filepath.Join(t.TempDir(), "f"), key: "f", size: 3}
	must(t, os.WriteFile(f.path, []byte("abc"), 0o600))
	for body, want := range map[string]string{"abd": "differs", "ab": "differs", "abcd": "differs", "abc": "over HTTP"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
		defer server.Close()
		cl, err := client.New(client.Config{Endpoint: server.URL, AccessKey: "demo", SecretKey: "unchecked", HTTPOnly: true})
		must(t, err)
		buffer, err := cl.Alloc(4096)
		must(t, err)
		if err := (&session{client: cl, buffer: buffer}).verify(t.Context(), f); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("body %q: got %v, want %q", body, err, want)
		}
		must(t, buffer.Close(), cl.Close())
	}
}

func TestCheckRejectsTrafficThatRDMADidNotCarry(t *testing.T) {
	good := traffic{clientRDMA: 100, deviceClient: byPort{60, 40}, shardRDMA: 150, deviceShard: byPort{100, 54}, uncounted: 4}
	repeated := good
	repeated.clientHTTP, repeated.unanswered = 444, 1
	must(t, good.check("PUT", 100, 150), repeated.check("GET", 100, 150))
	for name, change := range map[string]func(*traffic){
		"body bytes are missing":          func(x *traffic) { x.clientRDMA, x.deviceClient = 99, byPort{99} },
		"a body went over HTTP":           func(x *traffic) { x.clientHTTP = 1 },
		"more than errors went over HTTP": func(x *traffic) { x.clientHTTP, x.unanswered = 2000, 1 },
		"large shards went by TCP":        func(x *traffic) { x.shardRDMA, x.deviceShard = 99, byPort{99} },
		"the device missed body bytes":    func(x *traffic) { x.deviceClient = byPort{99} },
		"the device missed shard bytes":   func(x *traffic) { x.deviceShard = byPort{149} },
		"the nodes missed shard bytes":    func(x *traffic) { x.deviceShard = byPort{155} },
	} {
		bad := good
		change(&bad)
		if bad.check("PUT", 100, 150) == nil {
			t.Errorf("passed although %s", name)
		}
	}
}

func TestCheckPortsRequiresBothPortsAndAFailover(t *testing.T) {
	put, get := traffic{deviceClient: byPort{1, 9}}, traffic{deviceClient: byPort{0, 10}, unanswered: 1, noAnswers: 1}
	onOnePort := traffic{deviceClient: byPort{0, 10}}
	must(t, checkPorts(put, get, manyBodies), checkPorts(onOnePort, onOnePort, manyBodies-1))
	for name, err := range map[string]error{
		"a healthy port stayed idle":     checkPorts(onOnePort, get, manyBodies),
		"no GET met the silent port":     checkPorts(put, onOnePort, manyBodies),
		"the port was not avoided":       checkPorts(put, traffic{unanswered: maxUnanswered + 1, noAnswers: 1}, 1),
		"the failure was not counted":    checkPorts(put, traffic{unanswered: 1}, 1),
		"the silent port carried bodies": checkPorts(put, put, 1),
		"the silent port carried shards": checkPorts(put, traffic{deviceShard: byPort{1, 0}}, 1),
	} {
		if err == nil {
			t.Errorf("passed although %s", name)
		}
	}
}

func FuzzMetricsSum(f *testing.F) {
	f.Add("# HELP objstore_a Text.\nobjstore_a")
	f.Fuzz(func(t *testing.T, other string) {
		const page = "objstore_a{op=\"put\"} 1.5e+06\nobjstore_a{op=\"get\"} 1\nobjstore_ab{op=\"put\"} 2\n"
		if got := metrics(page+other).sum("a", `op="put"`) - metrics(other).sum("a", `op="put"`); got != 1_500_000 {
			t.Errorf("got %d", got)
		}
	})
}
