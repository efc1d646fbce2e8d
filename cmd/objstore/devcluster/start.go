package devcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/base/retry"
)

const tokenTTL = 10 * time.Minute

// errNeedsFinalize is the readiness of a node whose folders are from a release below format.Serving.
var errNeedsFinalize = errors.New("the upgrade is not finalized")

// bringUp starts every node and returns when all are ready. A node without an identity is made a member first: the
// first one founds the cluster, the others join it with a one-time token each. One that was a member and lost its folders takes
// its own place.
func (c *Cluster) bringUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("not ready within %s", readyTimeout))
	defer cancel()
	var joining []*child
	for _, ch := range c.members() {
		switch {
		case ch.hasIdentity() || c.founds(ch):
			if err := c.launch(ch, c.founding(ch)); err != nil {
				return err
			}
		default:
			joining = append(joining, ch)
		}
	}
	for _, ch := range joining {
		flags, err := c.joinFlags(ctx, ch)
		if err != nil {
			return err
		}
		if err := c.launch(ch, flags); err != nil {
			return err
		}
		if err := c.awaitMember(ctx, ch); err != nil {
			return err
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, ch := range c.members() {
		g.Go(func() error {
			if err := c.awaitReady(ctx, ch); err != nil && !c.awaitRemoval(ctx, ch) {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}

// awaitMember waits for the node's identity, so that nodes are numbered in the order of their names.
func (c *Cluster) awaitMember(ctx context.Context, ch *child) error {
	for !ch.hasIdentity() {
		if !ch.alive() {
			return ch.ended()
		}
		if !retry.Pause(ctx, pollInterval) {
			return fmt.Errorf("%s did not join: %w; end of its log %s:\n%s", ch.name, context.Cause(ctx), ch.logPath(), ch.logTail())
		}
	}
	return nil
}

// founds reports whether the cluster begins with this node: the first, while no node has an identity.
func (c *Cluster) founds(ch *child) bool {
	return ch.index == 1 && !slices.ContainsFunc(c.members(), func(o *child) bool { return o.hasIdentity() })
}

// founding returns the flags with which the first node founds a cluster.
func (c *Cluster) founding(ch *child) []string {
	if c.cfg.Nodes == 1 || !c.founds(ch) {
		return nil
	}
	return []string{"--bootstrap-expect", fmt.Sprint(c.cfg.Nodes)}
}

// joinFlags gets a token from whichever node hands one out and writes it where the joining node reads it.
func (c *Cluster) joinFlags(ctx context.Context, ch *child) ([]string, error) {
	token, err := c.token(ctx, ch)
	if err != nil {
		return nil, err
	}
	members := c.members()
	member := slices.IndexFunc(members, func(o *child) bool { return o != ch && o.alive() })
	if member < 0 {
		return nil, fmt.Errorf("%s cannot join: no other node is running", ch.name)
	}
	if err := os.MkdirAll(ch.home, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(ch.home, "token")
	if err := os.WriteFile(path, []byte(token+"\n"), 0o600); err != nil {
		return nil, err
	}
	return []string{"--join", members[member].addr[portInternode], "--token-file", path}, nil
}

// token asks the running nodes until one answers; a node that has just started needs a moment.
func (c *Cluster) token(ctx context.Context, ch *child) (string, error) {
	client, err := c.adminClient(c.adminEndpoints())
	if err != nil {
		return "", err
	}
	for {
		lost := "" // its own name if it was a member
		info, err := client.Info(ctx)
		if slices.ContainsFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.Name == ch.name }) {
			lost = ch.name
		}
		if err == nil {
			var t admin.Token
			if t, err = client.Token(ctx, tokenTTL, lost); err == nil {
				return t.Token, nil
			}
		}
		if first := c.members()[0]; first != ch && !first.alive() && (!c.published.Load() || !slices.ContainsFunc(c.members(), (*child).alive)) {
			return "", first.ended()
		}
		if !retry.Pause(ctx, pollInterval) {
			return "", fmt.Errorf("no join token: %w: %w", context.Cause(ctx), err)
		}
	}
}

func (c *child) alive() bool { _, _, ok := c.running(); return ok }

func (c *Cluster) adminClient(endpoints []string) (*admin.Client, error) {
	root := c.rootKey()
	return admin.NewClient(endpoints, root.AccessKey, root.SecretKey, root.Region)
}

// adminEndpoints lists the nodes that were started.
func (c *Cluster) adminEndpoints() []string {
	var e []string
	for _, ch := range c.members() {
		if ch.alive() {
			e = append(e, "http://"+ch.addr[portAdmin])
		}
	}
	if len(e) == 0 {
		e = append(e, "http://"+c.all()[0].addr[portAdmin])
	}
	return e
}

// launch starts a node's process. The founder alone gets the root credential.
func (c *Cluster) launch(ch *child, flags []string) error {
	if err := os.MkdirAll(ch.home, 0o700); err != nil {
		return err
	}
	if err := ch.checkPorts(); err != nil {
		return err
	}
	dirs := c.folders(ch)
	if formatted := len(ch.formatted()); formatted > 0 && formatted < len(dirs) { // a drive is lost, or was removed and emptied
		flags = append(flags, "--existing")
	}
	if isSet(c.cfg.Env, "OBJ_LIFECYCLE_DAY") {
		flags = append(flags, "--dev-node")
	}
	for _, dir := range dirs {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	if !isSet(c.cfg.Env, "OBJ_DRIVE_BALLAST_BYTES") && !isSet(c.cfg.Env, "OBJ_DRIVE_SEGMENT_BYTES") {
		for _, dir := range dirs {
			if err := shrinkDrive(dir); err != nil {
				fmt.Fprintf(c.cfg.Out, "warning: cannot free the unused space in %s: %v\n", dir, err)
			}
		}
	}
	env := []string{"OBJSTORE_DEV_DIR=" + c.cfg.Dir} // A node's advice then names objstore dev start.
	for _, kv := range c.cfg.Env {
		// With NOTIFY_SOCKET, a node would report its own start and stop as those of the service that runs objstore dev.
		if name, _, _ := strings.Cut(kv, "="); name != "OBJ_ROOT_ACCESS_KEY" && name != "OBJ_ROOT_SECRET_KEY" && name != "NOTIFY_SOCKET" {
			env = append(env, kv)
		}
	}
	if !isSet(env, "OBJ_BACKUP_MAX_AGE") { // nobody backs up a trial
		env = append(env, "OBJ_BACKUP_MAX_AGE=off")
	}
	if share, set := c.cpuShare(); set {
		env = append(env, fmt.Sprintf("GOMAXPROCS=%d", share))
	}
	if c.founds(ch) {
		env = append(env, "OBJ_ROOT_ACCESS_KEY="+c.cred.AccessKey, "OBJ_ROOT_SECRET_KEY="+c.cred.SecretKey)
	}
	return ch.start(c.spawner, c.cfg.Exec, ch.arguments(flags, dirs), withSmallSizes(env, len(dirs)))
}

// cpuShare returns how many threads of Go code each node runs at a time: its share of this machine, rounded up, unless
// the environment says something else. With all the machine for each of several nodes the processes push each other off
// the processors: on two of them four nodes used 15 to 20 % more CPU for the same work.
func (c *Cluster) cpuShare() (int, bool) {
	for _, kv := range c.cfg.Env {
		if strings.HasPrefix(kv, "GOMAXPROCS=") {
			return 0, false
		}
	}
	nodes := len(c.members())
	return max(1, (runtime.GOMAXPROCS(0)+nodes-1)/nodes), true
}

// awaitReady polls the node's readiness until it is ready, its process ends, or ctx does.
func (c *Cluster) awaitReady(ctx context.Context, ch *child) error {
	_, exited, alive := ch.running()
	if !alive {
		return ch.ended()
	}
	last := errors.New("never asked")
	for {
		switch last = c.ready(ctx, ch); {
		case last == nil:
			return nil
		case errors.Is(last, errNeedsFinalize): // The node is as far as it gets without the user.
			c.needsFinalize.Store(true)
			return nil
		}
		select {
		case <-exited:
			return ch.ended()
		default:
		}
		if !retry.Pause(ctx, pollInterval) {
			return fmt.Errorf("%s: %w: %w; end of its log %s:\n%s", ch.name, context.Cause(ctx), last, ch.logPath(), ch.logTail())
		}
	}
}

// ready asks once.
func (c *Cluster) ready(ctx context.Context, ch *child) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+ch.addr[portS3]+"/-/ready", nil)
	if err != nil {
		return err
	}
	resp, err := c.http.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err == nil && bytes.Contains(body, []byte("upgrade finalize")) {
		return errNeedsFinalize
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("readiness: read status %d, expected 200", resp.StatusCode)
	}
	return nil
}
