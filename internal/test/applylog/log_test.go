package applylog

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/metadata/host/hosttest"
)

// raftLog is the history of one group, starting from no rows.
type raftLog struct {
	Name    string // unique among all releases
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

	Queries []query `json:",omitempty"` // asked afterwards; only in logs from level 5 on
}

// query is an encoded query of a metadata group with the answer that the release gave.
type query struct {
	Query  []byte
	Answer []byte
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

// run is apply without the hash.
func (r *replica) run(t *testing.T, e entry) (result []byte) {
	t.Helper()
	for i := range e.Count {
		command := bytes.ReplaceAll(e.Command, []byte(counter), fmt.Appendf(nil, "%06d", i))
		var err error
		result, err = r.machine.Apply(r.rows, r.group, e.Index+uint64(i), command)
		check(t, err)
	}
	return result
}

func (r *replica) apply(t *testing.T, e entry) (result []byte, state string) {
	t.Helper()
	result = r.run(t, e)
	rows, err := r.rows.Iter(nil, nil)
	check(t, err)
	hash := sha256.New()
	for rows.Next() {
		fmt.Fprintf(hash, "%d:%s%d:%s", len(rows.Key()), rows.Key(), len(rows.Value()), rows.Value())
	}
	check(t, rows.Close())
	return result, fmt.Sprintf("%.8x", hash.Sum(nil))
}

func (r *replica) ask(t *testing.T, encoded []byte) []byte {
	t.Helper()
	q, err := metadata.DecodeQuery(encoded)
	check(t, err)
	answer, err := metadata.Ask(r.rows, q)
	check(t, err)
	return answer.Append(nil)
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

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
