package applylog

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
)

// refusedID is the request that withRefusal remembers as refused. No command is refused with refusedKind.
var refusedID = ident.ID{0xfe, 0xfe}

const refusedKind = oerr.NotModified

// withRefusal adds a retry row of level 6 for refusedID to the rows of a metadata group.
type withRefusal struct{ host.ReadWriter }

func (w withRefusal) Get(key []byte) ([]byte, bool, error) {
	if key[0] == 'q' && bytes.HasSuffix(key, refusedID[:]) {
		return (&metadata.Result{Code: 1 + uint8(refusedKind)}).Append([]byte{1}), true, nil
	}
	return w.ReadWriter.Get(key)
}

// retryInMetadata applies a command under refusedID. It returns nil if the op has no retry rows.
func retryInMetadata(t *testing.T, r *replica, e entry) []byte {
	c, err := metadata.DecodeCommand(e.Command)
	check(t, err)
	if c.Op == metadata.OpRepairDone || c.Op == metadata.OpGarbageDone {
		return nil
	}
	c.RequestID, c.CodeOnly = refusedID, true
	result, err := r.machine.Apply(withRefusal{r.rows}, r.group, e.Index, c.Append(nil))
	check(t, err)
	return result
}

// A retry is tried again to find its text. Here each command that succeeded in a release is first sent as
// the retry of a refused request, as if the cause had gone. The trial must leave no trace.
//
//test:norace
func TestARetryWhoseCauseHasGoneStaysRefusedAndChangesNothing(t *testing.T) {
	trials := map[bool]int{} // by whether it is group 0
	for _, log := range frozenLogs(t) {
		if slices.ContainsFunc(log.Entries, func(e entry) bool { return e.Count*len(e.Command) > 256<<10 }) || nowStops[log.Name] ||
			log.Name == "metadata/malformed" || log.Name == "metadata/invalid-commands" {
			continue
		}
		tried, plain := newReplica(log.Group), newReplica(log.Group)
		if log.Group == 0 {
			row, err := json.Marshal(map[string]any{"request": refusedID, "result": cluster.CommandResult{Code: 1 + uint8(refusedKind)}})
			check(t, err)
			for _, r := range []*replica{tried, plain} {
				check(t, r.rows.Set([]byte("q\x00\x00\x00\x00\x00\x00\x00\x00"), row))
				check(t, r.rows.Set([]byte("a"), append(make([]byte, 15), 1))) // a mark, so that the machine reads the rows
			}
		}
		for _, e := range log.Entries {
			var retry []byte
			if log.Group == 0 {
				e.Index *= 2 // The trial takes an index.
			}
			switch {
			case e.Count > 1 || refusal(t, log.Group, e.Result) != "":
			case log.Group == 0:
				c, err := cluster.DecodeCommand(e.Command)
				check(t, err)
				c.RequestID = refusedID
				command, err := c.Encode()
				check(t, err)
				retry = tried.run(t, entry{Index: e.Index - 1, Command: command, Count: 1})
			default:
				retry = retryInMetadata(t, tried, e)
			}
			if retry != nil {
				trials[log.Group == 0]++
				if text := refusal(t, log.Group, retry); text != "an earlier attempt of this request was refused: not modified" {
					t.Fatalf("%s, entry %d: the retry got %q", log.Name, e.Index, text)
				}
			}
			got := tried.run(t, e)
			if want := plain.run(t, e); !bytes.Equal(got, want) {
				t.Fatalf("%s, entry %d: the result is %q after a trial, and %q without", log.Name, e.Index, got, want)
			}
		}
		got, want := tried.rows.Dump(), plain.rows.Dump()
		if log.Group == 0 {
			got["a"] = want["a"] // The mark covers the trials' entries too.
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s: the trials have changed the rows", log.Name)
		}
	}
	if trials[true] < 100 || trials[false] < 100 {
		t.Errorf("only %d trials in group 0, and %d in metadata groups", trials[true], trials[false])
	}
}
