package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	slowestShown = 20
	soakReason   = "runs in make soak" // the message of testcluster.Soak
)

// slowest lists the slowest top-level tests. A test's own time leaves out its parallel subtests,
// so it counts as at least as slow as each of them.
func slowest(results []result) string {
	seconds := map[string]float64{}
	for _, r := range results {
		if r.Test != "" && r.action != "skip" {
			name := fmt.Sprintf("%s (%s)", r.topLevel(), r.run)
			seconds[name] = max(seconds[name], r.seconds)
		}
	}
	if len(seconds) == 0 {
		return ""
	}
	names := slices.SortedFunc(maps.Keys(seconds), func(a, b string) int {
		return cmp.Or(cmp.Compare(seconds[b], seconds[a]), cmp.Compare(a, b))
	})
	var text strings.Builder
	text.WriteString("Slowest tests:\n")
	for _, name := range names[:min(len(names), slowestShown)] {
		fmt.Fprintf(&text, "%6.0f s  %s\n", seconds[name], name)
	}
	return text.String()
}

// skipped lists the tests that ran in no command, with their last message as the reason.
// Subtests share one line for each top-level test.
func skipped(results []result) string {
	ran := map[test]bool{}
	for _, r := range results {
		ran[r.test] = ran[r.test] || r.action != "skip"
	}
	byReason := map[string][]string{}
	for _, r := range results {
		if r.Test == "" || ran[r.test] {
			continue
		}
		name := r.topLevel().String()
		if r.test != r.topLevel() {
			name += " (subtests)"
		}
		reason := "no reason given"
		if n := len(r.messages); n > 0 {
			reason = r.messages[n-1].text
		}
		byReason[reason] = append(byReason[reason], name)
	}
	var text strings.Builder
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		names := slices.Compact(slices.Sorted(slices.Values(byReason[reason])))
		if reason == soakReason {
			fmt.Fprintf(&text, "Skipped: %s (%d)\n", reason, len(names))
		} else {
			fmt.Fprintf(&text, "Skipped: %s\n    %s\n", reason, strings.Join(names, "\n    "))
		}
	}
	return text.String()
}

// failed lists the failed top-level tests with their last messages, because CI systems often show
// only the end of a log. It lists a package that failed without one, which happens on a build
// error, a timeout or a goroutine leak.
func failed(results []result) string {
	var text strings.Builder
	explained := map[[2]string]bool{} // a package's result comes after those of its tests
	for _, r := range results {
		key := [2]string{r.run, r.Package}
		if r.action == "fail" && r.test == r.topLevel() && (r.Test != "" || !explained[key]) {
			explained[key] = true
			fmt.Fprintf(&text, "Failed: %s (%s)\n", r.test, r.run)
			for _, m := range r.messages {
				fmt.Fprintf(&text, "    %s: %.300s\n", m.source, m.text)
			}
		}
	}
	return text.String()
}
