package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

// syncLimit is for each step with the whole tree, which takes a minute where nothing else wants the processors.
const syncLimit = 3 * patience.Limit

// TestASyncSurvivesANodeThatIsKilledHalfWay is the main job: a large tree goes in while a node dies, everything reads
// back right with that node still dead, is repaired when it is back, and reads back right again with another one dead.
func TestASyncSurvivesANodeThatIsKilledHalfWay(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "rclone")
	root, err := exec.Command("go", "env", "GOROOT").Output()
	must.Succeed(t, err)
	tree := filepath.Join(strings.TrimSpace(string(root)), testcluster.SoakSize("src/net", ""))
	rate := testcluster.SoakSize("80", "0") // requests per second: the small tree must last until the kill
	c := startCluster(t, options{})
	conf := c.rcloneConfig(t)
	sync := exec.Command("rclone", "--config", conf, "sync", tree, "s:gotree", "--transfers", "8", "--checkers", "16", "--tpslimit", rate,
		"--stats", "200ms", "--stats-one-line", "--stats-log-level", "NOTICE")
	sync.Env = testcluster.Environ()
	path := filepath.Join(t.TempDir(), "sync.log")
	log, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	sync.Stdout, sync.Stderr = log, log
	begin := time.Now()
	if err := sync.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- sync.Wait() }()
	half := countFiles(t, tree) / 2
	testwait.AwaitWithin(t, syncLimit, fmt.Sprintf("%d objects", half), func() error {
		select {
		case err := <-done:
			done <- err
			return nil
		default:
		}
		if n := transferred(readLog(path)); n < half {
			return fmt.Errorf("%d objects are there", n)
		}
		return nil
	})
	c.kill("n3")
	t.Logf("n3 killed after %s", time.Since(begin).Round(time.Second))
	select {
	case err := <-done:
		if err != nil {
			t.Fatalf("rclone sync: %v\n%s", err, tail(readLog(path), 4000))
		}
	case <-time.After(syncLimit):
		sync.Process.Kill()
		t.Fatalf("rclone sync did not end\n%s", tail(readLog(path), 4000))
	}
	t.Logf("sync ended after %s", time.Since(begin).Round(time.Second))
	c.rcloneCheck(t, conf, tree)
	c.startNode("n3")
	back := time.Now()
	c.waitRepaired()
	t.Logf("repaired %s after n3 was back", time.Since(back).Round(time.Second))
	c.kill("n2")
	c.rcloneCheck(t, conf, tree)
}

func (c *cluster) rcloneCheck(t *testing.T, conf, tree string) {
	t.Helper()
	begin := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), syncLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "rclone", "--config", conf, "check", "--download", tree, "s:gotree", "--checkers", "8", "--one-way")
	cmd.Env = testcluster.Environ()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("rclone check: %v\n%s", err, tail(out, 4000))
	}
	if !bytes.Contains(out, []byte("0 differences found")) {
		t.Fatalf("rclone check did not say that nothing differs:\n%s", tail(out, 2000))
	}
	t.Logf("check took %s", time.Since(begin).Round(time.Second))
}

// rcloneConfig writes a configuration whose remote "s" is the first node.
func (c *cluster) rcloneConfig(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "rclone.conf")
	text := fmt.Sprintf("[s]\ntype = s3\nprovider = Other\naccess_key_id = %s\nsecret_access_key = %s\nendpoint = %s\nregion = %s\nforce_path_style = true\n",
		c.AccessKey, c.SecretKey, c.Nodes[0].S3, c.Region)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// transferred reads rclone's last line of statistics: "… (xfr#8479/15036)".
func transferred(log []byte) int {
	s := string(log)
	i := strings.LastIndex(s, "(xfr#")
	n := 0
	if i >= 0 {
		fmt.Sscanf(s[i:], "(xfr#%d/", &n)
	}
	return n
}

func countFiles(t *testing.T, dir string) int {
	n := 0
	err := filepath.WalkDir(dir, func(_ string, d os.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			n++
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}
