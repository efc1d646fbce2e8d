// Command skips reads the output of go test -json and lists the skipped tests, grouped by reason.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// test identifies a test or subtest.
type test struct{ Package, Test string }

// event is one record of go test -json.
type event struct {
	test
	Action, Output string
}

// logLine matches the first line of a message from t.Log or t.Skip.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.+)`)

func main() {
	text, err := report(os.Stdin)
	if err != nil {
		fmt.Fprintln(os.Stderr, "skips:", err)
		os.Exit(1)
	}
	fmt.Print(text)
}

// report takes a skipped test's last message as its reason. Subtests share one line per top-level test.
func report(events io.Reader) (string, error) {
	lastMessage := map[test]string{}
	skipped := map[string][]string{}
	for decoder := json.NewDecoder(events); ; {
		var e event
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			return format(skipped), nil
		} else if err != nil {
			return "", fmt.Errorf("read test events: %w", err)
		}
		switch match := logLine.FindStringSubmatch(e.Output); {
		case e.Action == "run":
			lastMessage[e.test] = "no reason given"
		case match != nil:
			lastMessage[e.test] = match[1]
		case e.Action == "skip" && e.Test != "":
			name, _, isSubtest := strings.Cut(e.Test, "/")
			if isSubtest {
				name += " (subtests)"
			}
			reason := lastMessage[e.test]
			skipped[reason] = append(skipped[reason], strings.TrimPrefix(e.Package, "objstore/")+" "+name)
		}
	}
}

func format(skipped map[string][]string) string {
	var text strings.Builder
	for _, reason := range slices.Sorted(maps.Keys(skipped)) {
		names := slices.Compact(slices.Sorted(slices.Values(skipped[reason])))
		fmt.Fprintf(&text, "Skipped: %s\n    %s\n", reason, strings.Join(names, "\n    "))
	}
	return text.String()
}
