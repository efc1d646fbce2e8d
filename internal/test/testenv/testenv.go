// Package testenv keeps tests independent of the machine and the shell that run them.
//
// A developer may lack a tool, or may have exported the settings and keys of a real cluster.
// Neither may fail a test. CI has every tool, so a test that lacks one there must not pass silently.
package testenv

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Strict reports whether a missing prerequisite is a failure, which CI=true asks for.
func Strict() bool { return os.Getenv("CI") == "true" }

// Missing ends a test that lacks a program or a privilege. It skips the test, or fails it if Strict.
// The message should say how to get what is missing.
func Missing(tb testing.TB, format string, args ...any) {
	tb.Helper()
	if Strict() {
		tb.Fatalf(format, args...)
	}
	tb.Skipf(format, args...)
}

// Environ returns this process's environment without the settings of objstore and of AWS clients.
func Environ() []string { return slices.DeleteFunc(os.Environ(), isSetting) }

// Clear removes those settings from this process. It is for a TestMain whose package reads them.
func Clear() {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); isSetting(name) {
			_ = os.Unsetenv(name) // it cannot fail on Linux
		}
	}
}

func isSetting(variable string) bool {
	return strings.HasPrefix(variable, "OBJ_") || strings.HasPrefix(variable, "AWS_")
}
