package ident

import (
	"strings"
	"testing"
)

func TestAnnotateNamesOnlyWhatIsANodesNumber(t *testing.T) {
	names := NodeNames{1: "n1", 2: "n3", 3: "n2", 4: "3", 10: "10.0.0.1"}
	for text, want := range map[string]string{
		"node 2: connection refused":               "node 2 (n3): connection refused",
		"node 1 has no direct path to node 2.":     "node 1 (n1) has no direct path to node 2 (n3).",
		`key "a \" node 2" is on node 2`:           `key "a \" node 2" is on node 2 (n3)`,
		"node 2 (n3) was removed":                  "",
		"node 3 is the name of another node":       "",
		"node 7 is unknown, and node 4294967298":   "",
		"node 10.0.0.1, node 2b and node 2-a":      "",
		"NUMA node 1, inode 2 and /mnt/node 2/one": "",
	} {
		if want == "" {
			want = text
		}
		if got := names.Annotate(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if names.Of(2) != "n3" || names.Of(7) != "7" {
		t.Errorf("the names are %q and %q", names.Of(2), names.Of(7))
	}
}

func FuzzAnnotateOnlyInsertsNamesOnce(f *testing.F) {
	f.Add(`node 2: "node 2" to node 2.`)
	f.Fuzz(func(t *testing.T, text string) {
		const inserted = " (n3)"
		names := NodeNames{2: "n3"}
		got := names.Annotate(text)
		if strings.ReplaceAll(got, inserted, "") != strings.ReplaceAll(text, inserted, "") || names.Annotate(got) != got {
			t.Errorf("%q became %q, and then %q", text, got, names.Annotate(got))
		}
	})
}

func TestCallCauseDropsTheCalledNodeAndKeepsOthers(t *testing.T) {
	for failure, want := range map[string]string{
		"node 2, not tried again yet: node 2: connection refused": "connection refused",
		"node 2 (n3): node 2 (n3): connection refused":            "connection refused",
		"dialling node 2: context deadline exceeded":              "timed out",
		"connection to node 2 broke: EOF":                         "EOF",
		"node 2: through node 4: EOF":                             "through node 4: EOF",
		"node 4 answers at 10.0.0.2:9002, expected node 2":        "node 4 answers at 10.0.0.2:9002, expected node 2",
	} {
		if got := CallCause(failure); got != want {
			t.Errorf("the cause of %q is %q, want %q", failure, got, want)
		}
	}
}
