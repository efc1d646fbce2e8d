package applylog

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/metadata/host/hosttest"
)

const frozenFile = "testdata/7f63dd8.json.gz"

// raftLog is the history of one group, starting from no rows.
type raftLog struct {
	Name    string
	Group   ident.Group
	Entries []entry
}

// entry is an encoded command with the outcome that the release gave it.
type entry struct {
	Index   uint64
	Command []byte
	// Count is how often Command is applied, at consecutive indexes, with counter replaced by 000000, 000001 and so on.
	// This reaches limits such as 100,000 buckets with a small file.
	Count  int
	Result []byte // of the last application
	State  string // hash of all rows afterwards
}

// counter is the placeholder in a repeated command.
const counter = "987654"

// replica is a state machine with its rows.
type replica struct {
	group   ident.Group
	machine host.StateMachine
	rows    *hosttest.Rows
}

func newReplica(group ident.Group) *replica {
	if group == 0 {
		return &replica{group, cluster.NewMachine(cluster.MachineConfig{}), hosttest.NewRows()}
	}
	return &replica{group, metadata.NewMachine(), hosttest.NewRows()}
}

func (r *replica) apply(t *testing.T, e entry) (result []byte, state string) {
	t.Helper()
	for i := range e.Count {
		command := bytes.ReplaceAll(e.Command, []byte(counter), fmt.Appendf(nil, "%06d", i))
		var err error
		result, err = r.machine.Apply(r.rows, r.group, e.Index+uint64(i), command)
		check(t, err)
	}
	rows, err := r.rows.Iter(nil, nil)
	check(t, err)
	hash := sha256.New()
	for rows.Next() {
		fmt.Fprintf(hash, "%d:%s%d:%s", len(rows.Key()), rows.Key(), len(rows.Value()), rows.Value())
	}
	check(t, rows.Close())
	return result, fmt.Sprintf("%.8x", hash.Sum(nil))
}

// refusal returns the error text in an encoded result, or "" for a success.
func refusal(t *testing.T, group ident.Group, result []byte) string {
	t.Helper()
	if group == 0 {
		decoded, err := cluster.DecodeResult(result)
		check(t, err)
		return decoded.Detail
	}
	decoded, err := metadata.DecodeResult(result)
	check(t, err)
	return decoded.Detail
}

func frozenLogs(t *testing.T) []raftLog {
	t.Helper()
	data, err := os.ReadFile(frozenFile)
	check(t, err)
	unzipped, err := gzip.NewReader(bytes.NewReader(data))
	check(t, err)
	var logs []raftLog
	check(t, json.NewDecoder(unzipped).Decode(&logs))
	return logs
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// nowStops names the logs whose last entry the release refused and this version stops at. No released proposer can
// produce these entries, so no real log holds one.
var nowStops = map[string]bool{"cluster/unknown-field": true, "cluster/unknown-op": true}

// mustStop reports whether the release refused e for an unknown op or flag. Such an entry now stops the replica, because
// a newer binary may apply it. No real log has such an entry: the released router
// validates the op, and its encoder sets only known flags. The fixtures made them by hand.
func mustStop(t *testing.T, log raftLog, e entry) bool {
	t.Helper()
	if log.Name != "metadata/malformed" && log.Name != "metadata/invalid-commands" || len(e.Command) < 2 {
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

func TestApplyMatchesTheRelease(t *testing.T) {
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
			}
		})
	}
}
