package testcluster

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"objstore/internal/verbs/double"
)

const envIsolated = "TESTCLUSTER_ISOLATED"

// noTestsWarning is the line from which go test learns that -run has matched nothing.
const noTestsWarning = "testing: warning: no tests to run"

// Isolated reports whether this process was started by RunIsolated, and should call m.Run.
func Isolated() bool { return os.Getenv(envIsolated) != "" }

// RunIsolated takes the place of m.Run in TestMain, and returns the exit status.
//
// Tests with fixed addresses, or with a process-wide emulated RDMA device, cannot share a process.
// RunIsolated runs each selected test in a new process and network namespace, -parallel of them at
// a time, and prints a test's output when it ends. The tests need no t.Parallel:
//
//	func TestMain(m *testing.M) {
//		if testcluster.Isolated() {
//			os.Exit(m.Run())
//		}
//		// Build whatever needs the network here.
//		os.Exit(testcluster.RunIsolated(nil))
//	}
//
// If env is not nil, it returns each process's environment. It is given this process's environment
// and a temporary folder of the test. Benchmarks are not run.
func RunIsolated(env func(base []string, dir string) []string) int {
	if err := runIsolated(env); err != nil {
		fmt.Println(err)
		fmt.Println(framing() + "FAIL")
		return 1
	}
	fmt.Println(framing() + "PASS")
	return 0
}

func testFlag(name string) string { return flag.Lookup("test." + name).Value.String() }

// framing returns the mark in front of the lines that go test -json interprets.
func framing() string {
	if testFlag("v") == "test2json" {
		return "\x16"
	}
	return ""
}

func runIsolated(env func(base []string, dir string) []string) error {
	flag.Parse()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if pattern := testFlag("list"); pattern != "" {
		names, err := listTests(self, pattern)
		fmt.Println(strings.Join(names, "\n"))
		return err
	}
	top, subtests, _ := strings.Cut(testFlag("run"), "/")
	names, err := listTests(self, top)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		fmt.Println(noTestsWarning)
		return nil
	}
	if _, err := Binary(); err != nil {
		return err
	}
	parallel, err := strconv.Atoi(testFlag("parallel"))
	if err != nil {
		return err
	}
	// The result of the package is printed once, by RunIsolated.
	result := regexp.MustCompile(`(?m)^\x16?(PASS|FAIL|` + noTestsWarning + `)\n`)
	var printing sync.Mutex
	var tests errgroup.Group
	tests.SetLimit(max(parallel, 1))
	for _, name := range names {
		tests.Go(func() error {
			out, err := runOne(self, strings.TrimSuffix("^"+name+"$/"+subtests, "/"), env)
			printing.Lock()
			defer printing.Unlock()
			fmt.Printf("%s", result.ReplaceAll(out, nil))
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		})
	}
	return tests.Wait()
}

// listTests returns the names of the tests that match pattern.
func listTests(self, pattern string) ([]string, error) {
	cmd := exec.Command(self, "-test.list=(?:"+pattern+")")
	cmd.Env, cmd.Stderr = append(Environ(), envIsolated+"=1"), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the tests: %w", err)
	}
	return slices.DeleteFunc(strings.Fields(string(out)), func(name string) bool {
		return strings.HasPrefix(name, "Benchmark")
	}), nil
}

func runOne(self, pattern string, env func(base []string, dir string) []string) (out []byte, err error) {
	dir, err := os.MkdirTemp("", "objstore-test-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// The last value of a flag wins. The test log is for go test's cache, and has one writer.
	args := slices.Concat([]string{"-c", `ip link set lo up && exec "$0" "$@"`, self}, os.Args[1:],
		[]string{"-test.run=" + pattern, "-test.testlogfile="})
	cmd := exec.Command("sh", args...)
	cmd.Env = append(Environ(), envIsolated+"=1")
	if env != nil {
		cmd.Env = env(cmd.Env, dir)
	}
	var output bytes.Buffer
	cmd.Stdout = &output
	cmd.Stderr = &output
	cmd.SysProcAttr = double.Namespace()
	cmd.WaitDelay = readyTimeout // a process that the test left behind may hold the pipe
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("create a network namespace (run as root, or allow user namespaces): %w", err)
	}
	err = cmd.Wait()
	return output.Bytes(), err
}
