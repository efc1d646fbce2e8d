package testenv

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The variables that turn on more tests than go test runs by default.
const (
	// EnvE2E turns on the process tests, the virtual machines and the simulators.
	EnvE2E = "E2E"
	// EnvSoak also turns on the tests that are too long for CI. It implies EnvE2E.
	EnvSoak = "E2E_SOAK"
)

// E2EAdvice begins the message with which RequireE2E ends a test.
const E2EAdvice = "process tests, virtual machines and simulators run only with E2E=1"

// E2E reports whether the tests that call RequireE2E run. A TestMain asks before it prepares
// anything for them, and calls m.Run in either case, so that go test can cache the result.
func E2E() bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	return switchedOn() && !testing.Short()
}

func switchedOn() bool { return isOn(EnvE2E) || Soak() }

// Soak reports whether the tests that are too long for CI run.
func Soak() bool { return isOn(EnvSoak) }

func isOn(variable string) bool {
	return !slices.Contains([]string{"", "0", "false", "no", "off"}, strings.ToLower(os.Getenv(variable)))
}

// RequireE2E ends a test that starts objstore, a virtual machine or a simulator, unless EnvE2E is on.
//
// Together these tests take half an hour, and many need root or the git history, so go test leaves
// them out by default. But go test prints "ok" for a package whose tests were all skipped. The test
// therefore fails instead if someone expects it to run: in CI, or after selecting it by name.
// -short leaves it out in both cases, unless someone has also set the switch for it.
func RequireE2E(tb testing.TB) {
	tb.Helper()
	switch {
	case E2E():
		bypassCache(tb)
	case switchedOn() && selectedByName(tb):
		tb.Fatal(E2EAdvice + ", and not with -short; remove -short to run this test")
	case testing.Short():
		tb.Skip(E2EAdvice + ", and not with -short")
	case Strict():
		tb.Fatal(E2EAdvice + "; with CI=true, set it, or pass -short to leave them out")
	case selectedByName(tb):
		tb.Fatal(E2EAdvice + "; set it to run this test, or pass -short to leave it out")
	default:
		advise()
		tb.Skip(E2EAdvice)
	}
}

// advise prints how to turn the tests on, once for each package. go test shows that when it runs in
// the package's folder, whereas the message of a skipped test needs -v.
func advise() {
	const printed = "TESTENV_ADVISED" // package variables may not hold state
	if os.Getenv(printed) == "" && os.Setenv(printed, "1") == nil {
		fmt.Println("skipping some tests:", E2EAdvice)
	}
}

// selectedByName reports whether -run or -bench names some tests or benchmarks, and not all.
func selectedByName(tb testing.TB) bool {
	option, prefix := "test.run", "Test"
	if _, benchmark := tb.(*testing.B); benchmark {
		option, prefix = "test.bench", "Benchmark"
	}
	pattern, _, _ := strings.Cut(flag.Lookup(option).Value.String(), "/")
	all, _ := regexp.MatchString(pattern, prefix) // a slash within brackets leaves an invalid pattern, which names some
	return !all
}
