package main

import (
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
)

// test identifies a test or subtest. Test is empty for a whole package.
type test struct{ Package, Test string }

// topLevel returns the test itself, or the top-level test of a subtest.
func (t test) topLevel() test {
	t.Test, _, _ = strings.Cut(t.Test, "/")
	return t
}

func (t test) String() string {
	return strings.TrimSpace(strings.TrimPrefix(t.Package, "objstore/") + " " + t.Test)
}

// result is how a test ended in one go test command.
type result struct {
	test
	run      string // the command's name
	action   string // pass, fail or skip
	seconds  float64
	cached   bool      // for a package: go test repeated an earlier result
	messages []message // the last ones, with those of failed subtests
}

// message is the first line of a message from t.Log, t.Error or t.Skip.
type message struct{ source, text string }

const messagesKept = 5

// logLine matches a message.
var logLine = regexp.MustCompile(`^\s+(\S+\.go:\d+): (.+)`)

// readResults reads the output of go test -json.
func readResults(run string, events io.Reader) ([]result, error) {
	var results []result
	messages := map[test][]message{}
	cached := map[test]bool{}
	add := func(t test, more ...message) {
		all := slices.Concat(messages[t], more)
		messages[t] = all[max(0, len(all)-messagesKept):]
	}
	for decoder := json.NewDecoder(events); ; {
		var e struct {
			test
			Action, Output string
			Elapsed        float64
		}
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			return results, nil
		} else if err != nil {
			return nil, err
		}
		// A failed cluster test ends by printing each node's log, whose headings would displace the reason.
		if match := logLine.FindStringSubmatch(e.Output); match != nil && !strings.HasSuffix(match[2], "log:") {
			add(e.test, message{match[1], match[2]})
		}
		if e.Test == "" && strings.Contains(e.Output, "\t(cached)") {
			cached[e.test] = true
		}
		if e.Action == "fail" && e.test != e.topLevel() {
			add(e.topLevel(), messages[e.test]...)
		}
		if e.Action == "pass" || e.Action == "fail" || e.Action == "skip" {
			results = append(results, result{e.test, run, e.Action, e.Elapsed, cached[e.test], messages[e.test]})
		}
	}
}
