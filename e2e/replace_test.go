package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/internal/patience"
)

// TestALostNodeIsReplaced loses all that the founder of the cluster had, for good. A new one takes its place and is given
// all of it, so that another may die; the lost one stops when it comes back.
func TestALostNodeIsReplaced(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: []string{"OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0"}})
	s := newStored(t, c, "nodes")
	s.put("before")
	if out, err := c.try("cluster", "token", "--replace", "n1", "--dir", c.dir); err == nil || !strings.Contains(err.Error()+string(out), "only be replaced when it is down") {
		t.Errorf("a token for the place of a node that is up: %v %s", err, out)
	}
	c.kill("n1")
	data := c.node("n1").Data[0]
	lost := filepath.Join(t.TempDir(), "lost")
	if err := os.Rename(data, lost); err != nil {
		t.Fatal(err)
	}
	c.startNode("n1") // with a token for its own place
	poll(t, time.Now().Add(patience.Limit), "the inventory of the new drive", func() error {
		if _, err := os.Stat(filepath.Join(data, "refill.json")); err == nil {
			return fmt.Errorf("refill.json is still there")
		}
		return nil
	})
	s.put("replaced")
	s.whole()
	c.kill("n3") // what n1 has is needed now
	s.read(c.Nodes[3])
	c.startNode("n3")

	// The lost one is found again.
	base := freeBasePort(t)
	addr := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", base+i) }
	old := exec.Command(c.bin, "server", "--name", "n1", "--allow-shared-device", "--s3", addr(0), "--admin", addr(1), "--internode", addr(2), "--gossip", addr(3), lost)
	var log lockedBuffer
	old.Env, old.Stdout, old.Stderr = cleanEnv(), &log, &log
	old.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := old.Start(); err != nil {
		t.Fatal(err)
	}
	stuck := time.AfterFunc(patience.Limit, func() { old.Process.Kill() })
	defer stuck.Stop()
	if err := old.Wait(); old.ProcessState.ExitCode() != 1 || !strings.Contains(log.String(), "was removed from the cluster") {
		t.Errorf("the lost node did not stop by itself: %v: %s", err, log.String())
	}
	again := exec.Command(c.bin, old.Args[1:]...)
	again.Env = old.Env
	if out, err := again.CombinedOutput(); again.ProcessState.ExitCode() != 2 || !strings.Contains(string(out), "was removed from the cluster") {
		t.Errorf("the lost node did not refuse its next start: %v: %s", err, out)
	}
	s.read(c.Nodes[0])
}

// lockedBuffer is a log that is read while it is written.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
