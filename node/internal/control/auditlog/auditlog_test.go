package auditlog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/iam/audit"
)

// open returns a log, and the node's log, which shows only errors.
func open(t *testing.T, path string) (*Log, *bytes.Buffer) {
	t.Helper()
	nodeLog := new(bytes.Buffer)
	l, err := Open(path, "n1", slog.New(slog.NewTextHandler(nodeLog, &slog.HandlerOptions{Level: slog.LevelError})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l, nodeLog
}

// read returns the events in a file, which must be private.
func read(t *testing.T, path string) []audit.Event {
	t.Helper()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("%s is not a file with mode 0600: %v", path, err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var events []audit.Event
	for line := range bytes.Lines(text) {
		var e audit.Event
		if err := json.Unmarshal(line, &e); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		events = append(events, e)
	}
	return events
}

func counter(t *testing.T, l *Log, name string) float64 {
	t.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(l.Collectors()...)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}

func change(resource string) audit.Event {
	return audit.Event{Time: time.Now(), API: "admin", Outcome: audit.Changed, Action: "admin:CreateUser", Resource: resource}
}

func TestChangesAreWrittenAtOnceAndSurviveRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	if err := os.WriteFile(path, nil, 0o644); err != nil { //nolint:gosec // Open must make it private
		t.Fatal(err)
	}
	l, _ := open(t, path)
	l.Record(change("user/a\nb"))
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	l.Record(change("user/c"))
	for file, want := range map[string]string{path + ".1": "user/a\nb", path: "user/c"} {
		if got := read(t, file); len(got) != 1 || got[0].Resource != want || got[0].Node != "n1" {
			t.Errorf("%s has %+v, want %q from n1", file, got, want)
		}
	}
}

func TestAFloodIsBoundedCountedAndHidesNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = 3 * denialBurst
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		l, _ := open(t, path)
		for range flood {
			l.Record(audit.Event{Outcome: audit.Denied, Resource: strings.Repeat("é", 1000)})
		}
		l.Record(audit.Event{Outcome: audit.Denied, User: "alice"})
		l.Record(change("user/bob"))
		<-time.After(reportInterval)
		synctest.Wait()
		l.Record(audit.Event{Outcome: audit.Denied, Resource: "later"})
		_ = l.Close()

		counts := map[string]int{}
		for _, e := range read(t, path) {
			counts[string(e.Outcome)+" "+e.User+e.Resource+e.Detail]++
		}
		want := map[string]int{"denied " + strings.Repeat("é", maxDenialField/2) + "...": denialBurst, "denied alice": 1, "denied later": 1,
			"changed user/bob": 1, fmt.Sprintf("dropped %d denials were not logged", flood-denialBurst): 1}
		if fmt.Sprint(counts) != fmt.Sprint(want) {
			t.Errorf("got %v, want %v", counts, want)
		}
		if got := counter(t, l, "objstore_audit_dropped_total"); got != flood-denialBurst {
			t.Errorf("the metric counts %v dropped denials", got)
		}
	})
}

func TestOnlyARefusedSignInKeepsALongDetail(t *testing.T) {
	long := strings.Repeat("x", 2*maxSignInField)
	for api, want := range map[string]int{"sts": maxSignInField, "console": maxSignInField, "s3": maxDenialField} {
		e := clipDenial(audit.Event{API: api, Resource: long, Detail: long})
		if e.Detail != long[:want]+"..." || e.Resource != long[:maxDenialField]+"..." {
			t.Errorf("%s: a detail of %d bytes, and a resource of %d", api, len(e.Detail), len(e.Resource))
		}
	}
}

func TestAStalledFileDoesNotBlockDenials(t *testing.T) {
	l, _ := open(t, filepath.Join(t.TempDir(), "audit.jsonl"))
	l.file.Lock()
	defer l.file.Unlock()
	l.anonymous.SetBurst(1 << 30)
	l.anonymous.SetLimit(1 << 30)
	for range cap(l.denials) + 10 {
		l.Record(audit.Event{Outcome: audit.Denied})
	}
	if counter(t, l, "objstore_audit_dropped_total") == 0 {
		t.Error("the queue has no bound")
	}
}

func TestAChangeGoesToTheNodesLogIfTheFileFails(t *testing.T) {
	dir := t.TempDir()
	l, nodeLog := open(t, filepath.Join(dir, "audit.jsonl"))
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	l.Record(change("user/alice"))
	if got := nodeLog.String(); !strings.Contains(got, "level=ERROR") || !strings.Contains(got, "user/alice") || counter(t, l, "objstore_audit_write_errors_total") != 1 {
		t.Errorf("the node's log has %q", got)
	}
	if _, err := Open(filepath.Join(dir, "audit.jsonl"), "n1", slog.Default()); err == nil || !strings.Contains(err.Error(), "OBJ_AUDIT_LOG") {
		t.Errorf("opening a file in a missing folder: %v", err)
	}
}

func TestTheLogLevelDoesNotHideEvents(t *testing.T) {
	l, nodeLog := open(t, "")
	l.Record(change("user/alice"))
	if got := nodeLog.String(); !strings.Contains(got, "msg=audit api=admin outcome=changed action=admin:CreateUser resource=user/alice") {
		t.Errorf("the node's log has %q", got)
	}
}

func TestASecretSentAsAnAccessKeyIsNotLogged(t *testing.T) {
	l, nodeLog := open(t, "")
	l.Record(audit.Event{Outcome: audit.Denied, AccessKey: "OBJ00000000000000001"})
	l.Record(audit.Event{Outcome: audit.Denied, AccessKey: strings.Repeat("s", 40)})
	_ = l.Close()
	if got := nodeLog.String(); !strings.Contains(got, "=OBJ00000000000000001\n") || !strings.Contains(got, "=ssss...\n") {
		t.Errorf("the node's log has %q", got)
	}
}

func TestOneUsersDenialsDoNotHideAnothers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		l, _ := open(t, path)
		for range 2 * denialBurst {
			l.Record(audit.Event{Outcome: audit.Denied, User: "alice"})
		}
		l.Record(audit.Event{Outcome: audit.Denied, User: "bob"})
		_ = l.Close()
		if got := read(t, path)[denialBurst]; got.User != "bob" {
			t.Errorf("the burst is followed by %+v", got)
		}
	})
}

func TestTheFileHasNoControlCharacters(t *testing.T) {
	const controls = "\x1b\x7f\u009b\u202e"
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	l, _ := open(t, path)
	l.Record(change(controls))
	text, err := os.ReadFile(path)
	if err != nil || bytes.ContainsAny(text, controls) || read(t, path)[0].Resource != controls {
		t.Errorf("the file has %q: %v", text, err)
	}
}

func TestAFloodOfDocumentsShortensOnlyItsUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, out := open(t, "")
		document := strings.Repeat("d", 32<<10)
		complete := func(user string) bool {
			out.Reset()
			l.Record(audit.Event{API: "s3", Outcome: audit.Changed, User: user, Detail: document})
			return out.Len() > len(document)
		}
		for i := range documentBurst / len(document) {
			if !complete("alice") {
				t.Fatalf("document %d was shortened", i)
			}
		}
		if !complete("bob") || complete("alice") || !strings.Contains(out.String(), "shortened") {
			t.Errorf("after the burst: %.400s", out)
		}
	})
}

func TestAFloodOfSessionsIsCountedAndHidesNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, out := open(t, "")
		for range sessionBurst {
			l.Record(audit.Event{API: "sts", Outcome: audit.Allowed, User: "alice"})
		}
		out.Reset()
		for _, api := range []string{"sts", "console", "admin"} {
			l.Record(audit.Event{API: api, Outcome: audit.Allowed, User: "alice"})
			l.Record(audit.Event{API: api, Outcome: audit.Allowed, User: "bob"})
		}
		_ = l.Close()
		for text, want := range map[string]int{"alice": 1, "bob": 3, "2 new sessions were not logged": 1} {
			if strings.Count(out.String(), text) != want {
				t.Errorf("want %q %d times in:\n%s", text, want, out)
			}
		}
	})
}
