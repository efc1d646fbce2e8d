package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

// service is a node with an environment file, as objstore.service has.
type service struct {
	*testcluster.Node
	t    *testing.T
	root string // holds the environment file and the data folders
}

func newService(t *testing.T, name, host string) *service {
	root := t.TempDir()
	s := &service{t: t, root: root, Node: &testcluster.Node{Name: name, Binary: testcluster.MustBinary(t), Host: host,
		Port: testcluster.BasePort, Env: testcluster.Settings()}}
	flags := s.Argv("--allow-shared-device")[2:]
	for _, dir := range []string{"d1", "d2"} {
		s.Dirs = append(s.Dirs, filepath.Join(root, dir))
	}
	s.emptyFolders()
	must.WriteFile(t, filepath.Join(root, "env"), fmt.Sprintf("OBJSTORE_DIRS=%q\nOBJSTORE_FLAGS=%q\n%s\n",
		strings.Join(s.Dirs, " "), strings.Join(flags, " "), strings.Join(s.Env, "\n")))
	return s
}

func (s *service) emptyFolders() {
	for _, dir := range s.Dirs {
		must.Succeed(s.t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
	}
}

// init runs objstore init below the command in prefix, with the token on its standard input.
func (s *service) init(prefix []string, token string, flags ...string) (string, error) {
	argv := slices.Concat(prefix, []string{s.Binary, "init", "--env-file", filepath.Join(s.root, "env")}, flags)
	cmd := exec.CommandContext(s.t.Context(), argv[0], argv[1:]...)
	cmd.Env = append(testcluster.Environ(), "OBJ_NODE_KEY_FILE=/only/in/this/shell")
	cmd.Stdin = strings.NewReader(token)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *service) expectInit(want string, succeeds bool, token string, flags ...string) {
	s.t.Helper()
	if out, err := s.init(nil, token, flags...); (err == nil) != succeeds || !strings.Contains(out, want) {
		s.t.Fatalf("init %v on %s ended with %v; want %q in:\n%s", flags, s.Name, err, want, out)
	}
}

// files describes everything in the service's root.
func (s *service) files() string {
	out, err := exec.CommandContext(s.t.Context(), "find", s.root, "-type", "f", "-printf", `%P %s %i %C@\n`).Output()
	must.Succeed(s.t, err)
	return string(out)
}

// Every step of a first start ends with the renaming or the removal of a file.
const stepCalls = "/^(rename|unlink)"

// traceSteps runs init to its end, and returns the files of its steps, relative to the root.
func (s *service) traceSteps(token string, flags ...string) (steps []string) {
	trace := filepath.Join(s.t.TempDir(), "trace")
	if out, err := s.init([]string{"strace", "-f", "-o", trace, "-e", "trace=" + stepCalls}, token, flags...); err != nil {
		s.t.Fatalf("%v:\n%s", err, out)
	}
	for _, m := range regexp.MustCompile(`\(AT_FDCWD, "`+s.root+`/([^"]+)"`).FindAllStringSubmatch(string(readLog(trace)), -1) {
		if !slices.Contains(steps, m[1]) {
			steps = append(steps, m[1])
		}
	}
	return steps
}

// killAtEachStep repeats init, and has the kernel kill it one step later each time. The last run is left alone.
func (s *service) killAtEachStep(steps []string, token string, flags ...string) {
	if len(steps) < 14 {
		s.t.Fatalf("the trace shows only the steps %v", steps)
	}
	for _, step := range steps {
		out, err := s.init([]string{"strace", "-f", "-o", os.DevNull, "-P", filepath.Join(s.root, step), "-e", "inject=" + stepCalls + ":signal=KILL"},
			token, flags...)
		if err == nil && strings.Contains(out, "Nothing to do") { // the folders are complete before the last steps
			break
		} else if !strings.Contains(out, "signal: killed") {
			s.t.Fatalf("%s was not killed at %s of %v (%v):\n%s", s.Name, step, steps, err, out)
		}
	}
	s.expectInit("node "+s.Name+" of cluster", true, token, flags...)
}

func TestInitSurvivesKillsAndNodesSayWhenTheyMayStop(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "strace")
	network, c := testcluster.MustReserve(t), &testcluster.Cluster{}
	var all []*service
	for i := 1; i <= 4; i++ {
		all = append(all, newService(t, fmt.Sprint("n", i), network.Host(i)))
	}
	n1, n2 := all[0], all[1]
	n3, n4 := all[2], all[3]
	testcluster.Manage(t, c)
	start := func(s *service) {
		c.Nodes = append(c.Nodes, s.Node)
		must.Succeed(t, s.Start("--existing", "--allow-shared-device"))
	}
	newToken := func() string {
		var token []byte
		must.Succeed(t, c.Await(t.Context(), "a token", func() (err error) {
			token, err = n1.Run(t.Context(), "cluster", "token", "--dir", n1.Dirs[0])
			return err
		}))
		return string(token)
	}
	create, join := []string{"--bootstrap-expect", "4"}, []string{"--join", n1.Internode(), "--token-file", "-"}

	n1.expectInit("--bootstrap-expect N to create", false, "")
	steps := n1.traceSteps("", create...)
	t.Log("with its drives unmounted, the first node creates no second cluster until its record is deleted")
	n1.emptyFolders()
	n1.expectInit("this machine was a node of cluster", false, "", create...)
	must.Succeed(t, os.Remove(filepath.Join(n1.root, "env.cluster")))
	n1.killAtEachStep(steps, "", create...)
	before := n1.files()
	n1.expectInit("Nothing to do", true, "", create...)
	if after := n1.files(); after != before {
		t.Fatalf("repeating init changed\n%s\nto\n%s", before, after)
	}
	start(n1)
	n1.expectInit("Nothing to do", true, "", create...)

	steps = n2.traceSteps(newToken(), join...)
	start(n2)
	n3.killAtEachStep(steps, newToken(), join...)
	start(n3)

	t.Log("a join through a member that does not answer creates nothing, and can be repeated through another")
	token := newToken()
	testwait.Await(t, "a join that times out after it has saved its request", func() error {
		n4.expectInit("did not finish within", false, token, "--join", network.Host(9), "--token-file", "-", "--timeout", "1s")
		_, err := os.Stat(filepath.Join(n4.Dirs[0], "join.json"))
		return err
	})
	n4.expectInit("interrupted join", false, "", create...)
	n4.expectInit("This is now node n4", true, token, join...)
	start(n4)
	must.Succeed(t, c.AwaitReady(t.Context()))
	must.Succeed(t, c.Await(t.Context(), "a healthy cluster", func() error {
		out, err := n1.Run(t.Context(), "admin", "info", "--dir", n1.Dirs[0])
		if !strings.HasPrefix(string(out), "HEALTHY: 4 nodes and 8 drives") {
			return errors.Join(err, errors.New(string(out)))
		}
		return nil
	}))
	checkStopAnswers(t, c)
}

// Folders are sealed durably, so a key that only the page cache has would lock them at a power failure.
func TestNothingIsSealedWithAKeyFileThatCannotBeSynced(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "strace")
	s := newService(t, "n1", testcluster.MustReserve(t).Host(1))
	key := filepath.Join(t.TempDir(), "node.key")
	must.Succeed(t, os.WriteFile(key, []byte(strings.Repeat("ab", 32)), 0o600))
	setting := "OBJ_NODE_KEY_FILE=" + key
	envFile := filepath.Join(s.root, "env")
	must.WriteFile(t, envFile, string(readLog(envFile))+setting+"\n")

	before := s.files()
	for _, path := range []string{key, filepath.Dir(key)} {
		failing := []string{"strace", "-f", "-o", os.DevNull, "-P", path, "-e", "inject=fsync:error=EIO"}
		expectRefusal := func(out string, err error) {
			t.Helper()
			if err == nil || !strings.Contains(out, "OBJ_NODE_KEY_FILE: sync "+path) || s.files() != before {
				t.Fatalf("ended with %v:\n%s\nand left\n%s", err, out, s.files())
			}
		}
		expectRefusal(s.init(failing, "", "--bootstrap-expect", "1"))

		// A server that passes the sync ends too, because --existing refuses the empty folders.
		server := exec.CommandContext(t.Context(), failing[0], slices.Concat(failing[1:], s.Argv("--existing"))...)
		server.Env = append(testcluster.Environ(), setting)
		out, err := server.CombinedOutput()
		expectRefusal(string(out), err)
	}
	s.expectInit("This is now node n1", true, "", "--bootstrap-expect", "1")
}

// checkStopAnswers asks healthcheck, MinIO's probe and the maintenance command of a healthy cluster of four nodes.
func checkStopAnswers(t *testing.T, c *testcluster.Cluster) {
	n1, n4 := c.Nodes[0], c.Nodes[3]
	awaitAnswer := func(status int, text string) {
		t.Helper()
		must.Succeed(t, c.Await(t.Context(), text, func() error {
			out, err := n1.Run(t.Context(), "healthcheck", "--check", "stop", "--endpoint", n1.S3())
			if got := probeStatus(t.Context(), n1.S3()+"/minio/health/cluster?maintenance=true"); got != status ||
				!strings.Contains(fmt.Sprint(string(out), err), text) {
				return errors.Join(fmt.Errorf("status %d, %s", got, out), err)
			}
			return nil
		}))
	}
	maintain := func(node, state, warning string) {
		t.Helper()
		out, err := n1.Run(t.Context(), "admin", "node", "maintenance", node, state, "--dir", n1.Dirs[0])
		if err != nil || strings.Contains(string(out), "Warning") != (warning != "") || !strings.Contains(string(out), warning) {
			t.Fatalf("maintenance %s for %s ended with %v; want the warning %q in:\n%s", state, node, err, warning, out)
		}
	}
	awaitAnswer(http.StatusOK, "this node may stop")
	maintain("n1", "on", "")
	maintain("n2", "on", "not safe to stop the 2 nodes in maintenance together")
	maintain("--all", "off", "")

	must.Succeed(t, testcluster.StopNodes(syscall.SIGKILL, n4))
	maintain("n1", "on", "not safe to stop node n1")
	awaitAnswer(http.StatusPreconditionFailed, "do not stop this node")
	must.Succeed(t, n4.Start("--existing", "--allow-shared-device"))
	awaitAnswer(http.StatusOK, "this node may stop")
}

// probeStatus returns the status of an anonymous GET, or 0.
func probeStatus(ctx context.Context, url string) int {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

func TestOnlyANewClusterNeedsQuotesAroundRootsSecret(t *testing.T) {
	t.Parallel()
	s := newService(t, "n1", testcluster.MustReserve(t).Host(1))
	testcluster.Manage(t, &testcluster.Cluster{Nodes: []*testcluster.Node{s.Node}})
	const secret, keys = "${A}#b$c", "OBJ_ROOT_ACCESS_KEY=root\nOBJ_ROOT_SECRET_KEY="
	file := filepath.Join(s.root, "env")
	settings := string(must.ReadFile(t, file))
	must.WriteFile(t, file, settings+keys+secret)
	before := s.files()
	s.expectInit("single quotes", false, "", "--bootstrap-expect", "1")
	if after := s.files(); after != before {
		t.Errorf("the refusal left:\n%s", after)
	}
	must.WriteFile(t, file, settings+keys+"'"+secret+"'")
	s.expectInit("This is now node", true, "", "--bootstrap-expect", "1")
	if saved := must.ReadFile(t, filepath.Join(s.Dirs[0], "credentials.json")); !strings.Contains(string(saved), `"`+secret+`"`) {
		t.Errorf("root's credential is %s", saved)
	}

	t.Log("a member starts with the file and flags that an earlier release accepted")
	must.WriteFile(t, file, settings+keys+secret)
	s.expectInit("Nothing to do", true, "", "--bootstrap-expect", "1")
	s.Env = append(s.Env, append(strings.Fields(keys+secret), "OBJ_NODE_KEY_FILE=")...)
	must.Succeed(t, s.Start("--allow-shared-device", "--join=", "--token-file="))
	testwait.Await(t, "the node", func() error {
		_, err := s.Run(t.Context(), "admin", "user", "list", "--dir", s.Dirs[0])
		return err
	})
}
