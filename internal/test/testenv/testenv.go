// Package testenv keeps tests independent of the machine and the shell that run them.
//
// A developer may lack a tool, or may have exported the settings and keys of a real cluster.
// Neither may fail a test. CI has every tool, so a test that lacks one there must not pass silently.
//
//	testenv.go  missing prerequisites, and the environment of child processes
//	e2e.go      the switch for process tests, virtual machines and simulators
//	cache.go    keeps go test's cache correct for tests that run other programs
//	mounts.go   a private mount namespace for a package's tests
package testenv

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// MissingPrefix begins the message with which Missing skips a test, so that a report can count those tests.
const MissingPrefix = "missing prerequisite: "

// Strict reports whether a missing prerequisite is a failure, which CI=true asks for.
func Strict() bool { return os.Getenv("CI") == "true" }

// Missing ends a test that lacks a program or a privilege. It skips the test, or fails it if Strict.
// The message should say how to get what is missing.
func Missing(tb testing.TB, format string, args ...any) {
	tb.Helper()
	if Strict() {
		tb.Fatalf(format, args...)
	}
	tb.Skipf(MissingPrefix+format, args...)
}

// Environ returns this process's environment without the settings of objstore and of AWS clients.
// It also hides the files in which a command would find this machine's node and the user's AWS profiles.
func Environ() []string {
	hidden := []string{"OBJSTORE_ENV_FILE=" + os.DevNull, "AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull}
	return append(slices.DeleteFunc(os.Environ(), isSetting), hidden...)
}

// Clear removes those settings from this process. It is for a TestMain whose package reads them.
func Clear() {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); isSetting(name) {
			_ = os.Unsetenv(name) // it cannot fail on Linux
		}
	}
}

func isSetting(variable string) bool {
	prefixes := []string{"OBJ_", "AWS_", "OBJSTORE_DIRS", "OBJSTORE_FLAGS", "OBJSTORE_ENV_FILE", "OBJSTORE_ADMIN_ENDPOINT"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(variable, prefix) })
}
