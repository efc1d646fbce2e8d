package applylog

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"os"
	"strings"
	"testing"

	"objstore/internal/ident"
)

var freeze = flag.String("freeze", "", "write the logs to this `file`; only for scripts/freeze-release")

// startMS is the leader's clock at the start of every log.
const startMS = 1_700_000_000_000

// recorder applies commands and keeps their outcomes.
type recorder struct {
	t       *testing.T
	replica *replica
	index   uint64 // of the next entry
	nowMS   int64
	entries []entry
}

// record applies a command count times. The last application must succeed or be refused as wantOK says.
func (r *recorder) record(command []byte, count int, wantOK bool) {
	r.t.Helper()
	e := entry{Index: r.index, Command: command, Count: count}
	e.Result, e.State = r.replica.apply(r.t, e)
	if text := refusal(r.t, r.replica.group, e.Result); (text == "") != wantOK {
		r.t.Errorf("%.150q: refusal %q, want success: %t", command, text, wantOK)
	}
	r.entries = append(r.entries, e)
	r.index += uint64(count)
}

// edited returns copies of a value, each with one of the edits. build must return a fresh value each time.
func edited[T any](build func() T, edits ...func(*T)) []T {
	values := make([]T, len(edits))
	for i, edit := range edits {
		values[i] = build()
		edit(&values[i])
	}
	return values
}

func long(n int) string { return strings.Repeat("x", n) }

func TestFreezeLevel1(t *testing.T) { freezeLogs(t, clusterScripts(), metadataScripts()) }

// freezeLogs runs the scripts and writes their logs.
func freezeLogs(t *testing.T, group0 []script[clusterLog], others []script[metadataLog]) {
	if *freeze == "" {
		t.Skip("scripts/freeze-release runs this")
	}
	var logs []raftLog
	add := func(name string, group ident.Group, script func(*recorder)) {
		r := &recorder{t: t, replica: newReplica(group), index: 1, nowMS: startMS}
		script(r)
		logs = append(logs, raftLog{name, group, r.entries})
	}
	for _, s := range group0 {
		add("cluster/"+s.name, 0, func(r *recorder) { s.run(clusterLog{r}) })
	}
	for _, s := range others {
		add("metadata/"+s.name, 1, func(r *recorder) {
			l := metadataLog{r}
			l.ok(createSpan("", ""))
			s.run(l)
		})
	}
	if t.Failed() {
		return
	}
	var file bytes.Buffer
	zipped := gzip.NewWriter(&file)
	check(t, json.NewEncoder(zipped).Encode(logs))
	check(t, zipped.Close())
	check(t, os.WriteFile(*freeze, file.Bytes(), 0o644))
}

// script writes one log.
type script[Log clusterLog | metadataLog] struct {
	name string
	run  func(Log)
}
