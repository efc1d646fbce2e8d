package applylog

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// frozenLogs returns the logs of all releases.
func frozenLogs(t *testing.T) (all []raftLog) {
	t.Helper()
	files, err := filepath.Glob("testdata/*.json.gz")
	check(t, err)
	if len(files) != format.Frozen {
		t.Fatalf("found %v, want one file for each of the %d frozen format levels", files, format.Frozen)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		check(t, err)
		unzipped, err := gzip.NewReader(bytes.NewReader(data))
		check(t, err)
		var logs []raftLog
		check(t, json.NewDecoder(unzipped).Decode(&logs))
		all = append(all, logs...)
	}
	return all
}

// nowStops names the logs whose last entry release 0.1 refused and this version stops at. No released proposer can
// produce these entries, so no real log holds one.
var nowStops = map[string]bool{"cluster/unknown-field": true, "cluster/unknown-op": true}

// mustStop reports whether release 0.1 refused e for an unknown op or flag. Such an entry now stops the replica, because
// a newer binary may apply it. No real log has such an entry: the released router
// validates the op, and its encoder sets only known flags. The fixtures made them by hand.
func mustStop(t *testing.T, log raftLog, e entry) bool {
	t.Helper()
	if (log.Name != "metadata/malformed" && log.Name != "metadata/invalid-commands") || len(e.Command) < 2 {
		return false
	}
	op := metadata.Op(e.Command[1])
	if op == metadata.OpCreateUpload && strings.Contains(fmt.Sprint(metadata.CheckSupported(e.Command)), "upload flags") {
		return refusal(t, log.Group, e.Result) != "" // the release read these flags as a bool
	}
	return op < metadata.OpCreateSpan || op > metadata.OpAbandon || strings.Contains(refusal(t, log.Group, e.Result), " flags 0x")
}

// nowDefined reports whether e is a hand-made entry with an op or flag that has since been given a meaning. It is
// malformed under that meaning too, so it is still refused, with another text.
func nowDefined(t *testing.T, log raftLog, e entry) bool {
	t.Helper()
	text := refusal(t, log.Group, e.Result)
	return mustStop(t, log, e) && slices.ContainsFunc([]string{"read op 16,", "read version flags 0x30,", "read flags 0x4 of a completed upload"},
		func(part string) bool { return strings.Contains(text, part) })
}

//test:norace
func TestApplyMatchesTheReleases(t *testing.T) {
	if testing.Short() {
		t.Skip("replays the logs of all releases")
	}
	const advice = "a released command must keep its effect; see docs/compatibility.md"
	for _, log := range frozenLogs(t) {
		t.Run(log.Name, func(t *testing.T) {
			r := newReplica(log.Group)
			for i, e := range log.Entries {
				if nowStops[log.Name] && i == len(log.Entries)-1 {
					if _, err := r.machine.Apply(r.rows, r.group, e.Index, e.Command); !oerr.Is(err, oerr.NotImplemented) {
						t.Fatalf("entry %d must stop the replica: %v", e.Index, err)
					}
					return
				}
				if nowDefined(t, log, e) {
					if result, state := r.apply(t, e); refusal(t, log.Group, result) == "" || state != e.State {
						t.Fatalf("entry %d must be refused and change nothing: %q", e.Index, result)
					}
					continue
				}
				if mustStop(t, log, e) {
					if _, err := r.machine.Apply(r.rows, r.group, e.Index, e.Command); !oerr.Is(err, oerr.NotImplemented) {
						t.Fatalf("entry %d, refused with %q: got %v, want NotImplemented", e.Index, refusal(t, log.Group, e.Result), err)
					}
					continue
				}
				result, state := r.apply(t, e)
				if !bytes.Equal(result, e.Result) {
					t.Fatalf("entry %d: the result differs\ncurrent: %q\nrelease: %q\n%s", e.Index, result, e.Result, advice)
				}
				if state != e.State {
					t.Fatalf("entry %d: the rows differ after %.200q\n%s", e.Index, e.Command, advice)
				}
				for _, q := range e.Queries {
					if answer := r.ask(t, q.Query); !bytes.Equal(answer, q.Answer) {
						t.Fatalf("entry %d: the answer to %q differs\ncurrent: %.500q\nrelease: %.500q", e.Index, q.Query, answer, q.Answer)
					}
				}
			}
		})
	}
}
