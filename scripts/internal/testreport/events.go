package main

import (
	"encoding/json"
	"errors"
	"io"
	"regexp"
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
	run         string // the command's name
	action      string // pass, fail or skip
	seconds     float64
	lastMessage string
}

// logLine matches the first line of a message from t.Log or t.Skip.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.+)`)

// readResults reads the output of go test -json.
func readResults(run string, events io.Reader) ([]result, error) {
	var results []result
	lastMessage := map[test]string{}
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
		if match := logLine.FindStringSubmatch(e.Output); match != nil {
			lastMessage[e.test] = match[1]
		}
		if e.Action == "pass" || e.Action == "fail" || e.Action == "skip" {
			results = append(results, result{e.test, run, e.Action, e.Elapsed, lastMessage[e.test]})
		}
	}
}
