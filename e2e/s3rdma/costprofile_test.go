package s3rdma

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
)

// profile begins to collect every node's CPU profile.
func (p *costPath) profile(wg *sync.WaitGroup, name string) {
	must.Succeed(p.t, os.MkdirAll(*costProfile, 0o755))
	for i, nd := range p.nodes {
		wg.Go(func() {
			if err := p.profileNode(nd, filepath.Join(*costProfile, fmt.Sprintf("%s-n%d.pprof", name, i+1))); err != nil {
				p.t.Errorf("profile of %s: %v", nd.addr, err)
			}
		})
	}
}

// profileSeconds is enough for most of a slice and short enough to wait for.
const profileSeconds = "6"

func (p *costPath) profileNode(nd *node, path string) error {
	cl := testclient.Client{AccessKey: p.accessKey, SecretKey: p.secretKey, HTTP: &http.Client{Timeout: 30 * time.Second}}
	resp, err := cl.Do(context.Background(), http.MethodGet, nd.admin()+"/debug/pprof/profile?seconds="+profileSeconds, nil)
	if err != nil || resp.Status != http.StatusOK {
		return fmt.Errorf("status %d, %w: %.200s", resp.Status, err, resp.Body)
	}
	return os.WriteFile(path, resp.Body, 0o644)
}

// perf records the nodes' user and kernel stacks while load runs.
func (p *costPath) perf(name string, load func()) {
	p.check(os.MkdirAll(*costPerf, 0o755))
	var pids []string
	for _, nd := range p.nodes {
		pids = append(pids, strconv.Itoa(nd.Process.PID()))
	}
	// perf records while its command runs. This one prints a line, and ends when its input does.
	cmd := exec.CommandContext(p.t.Context(), "perf", "record", "-g", "--no-buildid", "-o", filepath.Join(*costPerf, name+".perf"),
		"-p", strings.Join(pids, ","), "--", "sh", "-c", "echo; cat")
	cmd.Env, cmd.Stderr = []string{"PATH=" + os.Getenv("PATH")}, os.Stderr
	in, err := cmd.StdinPipe()
	p.check(err)
	out, err := cmd.StdoutPipe()
	p.check(err)
	p.check(cmd.Start())
	if _, err = out.Read(make([]byte, 1)); err == nil {
		load()
	}
	p.check(errors.Join(err, in.Close(), cmd.Wait()))
}
