package events

import (
	"errors"
	"os/exec"
	"slices"
	"strconv"
	"testing"

	"objstore/admin"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// rig is a dev cluster. mc knows each node by its name: n1, n2 and so on.
type rig struct {
	stores.Rig
	cluster *testcluster.Dev
	nodes   []stores.Server // with the root key
}

func newRig(t *testing.T, nodes int, env ...string) *rig {
	r := &rig{Rig: stores.New(t)}
	r.cluster = testcluster.Start(t, &testcluster.Dev{Args: []string{"--nodes", strconv.Itoa(nodes)},
		Env: testcluster.Settings(append(env, "OBJ_RETRY_DEADLINE=1m")...)})
	for _, n := range r.cluster.Nodes {
		r.nodes = append(r.nodes, r.Connect(n.S3, r.cluster.AccessKey, r.cluster.SecretKey))
	}
	return r
}

// subtest runs a test on the same cluster.
func (r *rig) subtest(name string, test func(*rig)) {
	r.Run(name, func(t *testing.T) { test(&rig{stores.New(t), r.cluster, r.nodes}) })
}

// objstore runs a command on the cluster. It must succeed.
func (r *rig) objstore(args ...string) []byte {
	r.Helper()
	out, err := r.cluster.Run(r.Context(), append(args, "--dir", r.cluster.Dir)...)
	r.Check(err)
	return out
}

// tryAdmin runs objstore admin, and decodes its JSON into answer.
func (r *rig) tryAdmin(answer any, args ...string) error {
	cli := testcluster.Node{Binary: r.cluster.Binary}
	return cli.RunJSON(r.Context(), answer, slices.Concat([]string{"admin"}, args, []string{"--dir", r.cluster.Dir})...)
}

// addUser returns a client of n1 for a new user.
func (r *rig) addUser(name, policy string) stores.Server {
	r.Helper()
	r.objstore("admin", "user", "add", name, "--policy", policy)
	var key admin.Key
	r.Check(r.tryAdmin(&key, "key", "create", name))
	return r.Connect(r.nodes[0].URL, key.AccessKey, key.Secret)
}

func (r *rig) mcCommand(args ...string) *exec.Cmd {
	cmd := r.Command(r.Tool("mc"), args...)
	for i, s := range r.nodes {
		cmd.Env = append(cmd.Env, s.Alias(r.cluster.Nodes[i].Name))
	}
	return cmd
}

// mc runs mc, which must succeed, and returns its output.
func (r *rig) mc(args ...string) string {
	r.Helper()
	out, _ := r.Exec(0, r.mcCommand(args...))
	return out
}

// leader returns the name of the node that leads a metadata group, once all groups can do without it.
func (r *rig) leader(group uint32) (name string) {
	r.Helper()
	testwait.Await(r, "a leader", func() error {
		var info admin.Info
		err := r.tryAdmin(&info, "info")
		for _, g := range info.Groups {
			if len(slices.DeleteFunc(g.Members, func(m admin.MemberInfo) bool { return m.Learner })) < min(3, len(info.Nodes)) {
				return errors.New("a group lacks a voter")
			}
		}
		if name = testcluster.Leader(&info, group); name != "" {
			return nil
		}
		return errors.Join(err, errors.New("the group has no leader"))
	})
	return name
}
