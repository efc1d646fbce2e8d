package limits

import (
	"fmt"
	"net/http"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/admin"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
)

// memoryCap is the node's RLIMIT_DATA. It dies if it needs more.
const memoryCap = 1 << 30

// node is a dev cluster of one node, under memoryCap.
type node struct {
	*testcluster.Dev
	root     user
	admin    *admin.Client // root's
	client   *http.Client
	fixtures map[string]string // see once
}

type user struct{ name, accessKey, secretKey string }

// startNode starts a node with dev's own sizes and these settings.
func startNode(t *testing.T, settings ...string) *node {
	t.Helper()
	return startFirstOf(t, 1, settings...)
}

// startFirstOf is startNode for the first node of a cluster.
func startFirstOf(t *testing.T, nodes int, settings ...string) *node {
	t.Helper()
	dev := testcluster.Start(t, &testcluster.Dev{Args: []string{"--nodes", fmt.Sprint(nodes), "--drives", "1"},
		Env: append([]string{"OBJ_DRIVE_RESERVE_BYTES=16MiB"}, settings...)})
	limit := unix.Rlimit{Cur: memoryCap, Max: memoryCap}
	must.Succeed(t, unix.Prlimit(dev.Nodes[0].PID, unix.RLIMIT_DATA, &limit, nil))
	api, err := admin.NewClient([]string{dev.Nodes[0].Admin}, dev.AccessKey, dev.SecretKey, dev.Region)
	must.Succeed(t, err)
	client := &http.Client{Timeout: patience.Limit, Transport: &http.Transport{MaxIdleConnsPerHost: 32}}
	t.Cleanup(client.CloseIdleConnections)
	return &node{Dev: dev, root: user{"root", dev.AccessKey, dev.SecretKey}, admin: api, client: client,
		fixtures: map[string]string{}}
}

// addUser creates a user with built-in or stored policies.
func (n *node) addUser(t *testing.T, name string, policies ...string) user {
	t.Helper()
	var req admin.UserRequest
	req.Attach = policies
	created, err := n.admin.CreateUser(t.Context(), name, req)
	must.Succeed(t, err)
	return user{name, created.Key.AccessKey, created.Key.Secret}
}

// addUsers creates users with numbered names.
func (n *node) addUsers(t *testing.T, prefix string, count int, policies ...string) []user {
	t.Helper()
	users := make([]user, count)
	for i := range users {
		users[i] = n.addUser(t, fmt.Sprint(prefix, i), policies...)
	}
	return users
}

// once returns what create returned the first time for this name, so that routes can share data.
func (n *node) once(name string, create func() string) string {
	if _, ok := n.fixtures[name]; !ok {
		n.fixtures[name] = create()
	}
	return n.fixtures[name]
}

// peakMiB returns the most resident memory that the node has had since the last call.
func (n *node) peakMiB(t *testing.T) int {
	t.Helper()
	peak, err := benchprobe.TakePeakResidentBytes(n.Nodes[0].PID)
	must.Succeed(t, err)
	return peak >> 20
}
