package devcluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"objstore/internal/base/retry"
)

// Cluster is a running dev cluster.
type Cluster struct {
	cfg     Config
	cred    *Credentials
	spawner *spawner
	http    *http.Client
	stateMu sync.Mutex // dev.json
	stopped bool       // under stateMu: dev.json is not written any more

	published     atomic.Bool // dev.json has been written
	needsFinalize atomic.Bool // A node has said that it serves only after finalizing.
	adding        sync.Mutex  // one node or drive at a time
	saving        sync.Mutex  // layout.json
	mu            struct {
		sync.Mutex
		children []*child
		layout   layout
	}
}

// Run brings the cluster up, writes dev.json, calls ready, serves dev kill, start and add, and stops every node when ctx
// ends. It returns nil after an orderly stop.
func Run(ctx context.Context, cfg Config, ready func(state *State, needsFinalize bool)) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil {
		return err
	}
	cfg.Dir = dir
	if err := checkNotForeign(cfg.Dir); err != nil {
		return err
	}
	lock, err := lockDir(cfg.Dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	for _, name := range []string{stateFile, socketFile} {
		if err := removeIfThere(filepath.Join(cfg.Dir, name)); err != nil {
			return err
		}
	}
	if cfg.Env, err = cfg.withMasterKey(); err != nil {
		return err
	}
	c := &Cluster{cfg: cfg, http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	if c.cred, err = cfg.credentials(); err != nil {
		return err
	}
	if c.mu.layout, err = cfg.readLayout(); err != nil {
		return err
	}
	for i := 1; i <= cfg.Nodes+c.mu.layout.AddedNodes; i++ {
		c.mu.children = append(c.mu.children, &child{spec: cfg.spec(i)})
	}
	var ports []error
	for _, ch := range c.members() {
		ports = append(ports, ch.checkPorts())
	}
	if err := errors.Join(ports...); err != nil {
		return err
	}
	if err := writeJSON(filepath.Join(cfg.Dir, layoutFile), c.mu.layout); err != nil {
		return err
	}
	c.spawner = newSpawner()
	defer c.spawner.close()
	defer c.stop()
	return c.serve(ctx, ready)
}

func (c *Cluster) serve(ctx context.Context, ready func(state *State, needsFinalize bool)) error {
	watching, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { c.dropRemoved(watching) })
	if err := c.bringUp(ctx); err != nil {
		if ctx.Err() != nil {
			return nil // stopped while it came up
		}
		return err
	}
	l, err := c.listen()
	if err != nil {
		return err
	}
	ctl := newControl(c, l)
	defer ctl.close()
	c.published.Store(true)
	if err := c.writeState(); err != nil {
		return err
	}
	if ready != nil {
		ready(c.state(), c.needsFinalize.Load())
	}
	c.watch(ctx)
	return nil
}

// watch says so when a node's process ends, or has ended by now. It does not start it again: what ended it should be looked at.
func (c *Cluster) watch(ctx context.Context) {
	told := map[*child]int{} // pid
	for retry.Pause(ctx, pollInterval) {
		for _, ch := range c.members() {
			if pid, _, alive := ch.running(); !alive && pid != told[ch] && !c.removed(ch) && !ch.knowsRemoval() {
				fmt.Fprintf(c.cfg.Out, "%s (pid %d) exited; to restart it: objstore dev start %s --dir %s\n", ch.name, pid, ch.name, c.cfg.Dir)
				told[ch] = pid
			}
		}
	}
}

func (c *Cluster) state() *State {
	root := c.rootKey()
	s := &State{AccessKey: root.AccessKey, SecretKey: root.SecretKey, Region: root.Region}
	for _, ch := range c.members() {
		s.Nodes = append(s.Nodes, c.nodeState(ch))
	}
	return s
}

func (c *Cluster) nodeState(ch *child) NodeState {
	pid, _, _ := ch.running()
	return NodeState{Name: ch.name, PID: pid, S3: "http://" + ch.addr[portS3], Admin: "http://" + ch.addr[portAdmin],
		Internode: ch.addr[portInternode], Data: c.folders(ch)}
}

func (c *Cluster) writeState() error {
	c.stateMu.Lock()
	defer c.stateMu.Unlock()
	if c.stopped {
		return errors.New("the cluster is stopping")
	}
	return writeJSON(filepath.Join(c.cfg.Dir, stateFile), c.state())
}

// stop removes dev.json and ends every process: SIGTERM first (and SIGCONT, for one that was paused), SIGKILL for what
// is still there after stopGrace.
func (c *Cluster) stop() {
	c.stateMu.Lock()
	c.stopped = true
	err := removeIfThere(filepath.Join(c.cfg.Dir, stateFile))
	c.stateMu.Unlock()
	if err != nil {
		fmt.Fprintf(c.cfg.Out, "dev.json: %v\n", err)
	}
	for _, ch := range c.all() {
		ch.signal(syscall.SIGTERM)
		ch.signal(syscall.SIGCONT)
	}
	deadline := time.Now().Add(stopGrace)
	for _, ch := range c.all() {
		if !ch.wait(time.Until(deadline)) {
			fmt.Fprintf(c.cfg.Out, "%s did not stop within %s; killed\n", ch.name, stopGrace)
			ch.signal(syscall.SIGKILL)
		}
	}
	for _, ch := range c.all() {
		if !ch.wait(time.Until(deadline.Add(2 * time.Second))) {
			fmt.Fprintf(c.cfg.Out, "%s is still running after SIGKILL\n", ch.name)
		}
	}
}
