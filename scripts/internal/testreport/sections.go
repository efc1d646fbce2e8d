package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"objstore/internal/test/testenv"
)

const (
	slowestShown = 20
	soakReason   = "runs in make soak" // the message of testcluster.Soak
)

// details is the full report. The failures come last, where a reader of the log looks first.
func details(results []result) string { return slowest(results) + skipped(results) + failed(results) }

// summary counts the top-level tests that passed or were skipped, and lists those that failed.
func summary(results []result) string {
	passed := map[test]bool{}
	var packages, cached, missing, others int
	for _, r := range results {
		switch {
		case r.action != "pass":
		case r.Test == "":
			packages++
			if r.cached {
				cached++
			}
		case r.test == r.topLevel():
			passed[r.test] = true
		}
	}
	for reason, names := range skippedByReason(results) {
		if strings.HasPrefix(reason, testenv.MissingPrefix) {
			missing += len(names)
		} else {
			others += len(names)
		}
	}
	text := fmt.Sprintf("Tests passed: %d (Go's cache had %d of the %d package results)\n", len(passed), cached, packages)
	if missing > 0 {
		text += fmt.Sprintf("Skipped for lack of a program or a privilege: %d\n", missing)
	}
	if others > 0 {
		text += fmt.Sprintf("Left to the longer suites, such as make test-all: %d\n", others)
	}
	return text + failed(results)
}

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

// skippedByReason returns the tests that ran in no command, with their last message as the reason.
// Subtests share one name for each top-level test.
func skippedByReason(results []result) map[string][]string {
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
	for reason, names := range byReason {
		byReason[reason] = slices.Compact(slices.Sorted(slices.Values(names)))
	}
	return byReason
}

// skipped lists the skipped tests. It only counts those of the longer suites, which are hundreds.
func skipped(results []result) string {
	byReason := skippedByReason(results)
	var text strings.Builder
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		names := byReason[reason]
		if reason == soakReason || strings.HasPrefix(reason, testenv.E2EAdvice) {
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
