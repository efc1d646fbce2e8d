package migrate

import (
	"os/exec"
	"testing"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

// rig is a source and a destination. mc and objstore migrate know them as "old" and "new".
type rig struct {
	stores.Rig
	old, new stores.Server
	cluster  *testcluster.Dev
}

// newRig starts MinIO, with more environment variables if given, and a cluster of one node.
func newRig(t *testing.T, minioEnv ...string) *rig {
	r := &rig{Rig: stores.New(t)}
	r.old = r.startMinIO(minioEnv...)
	r.cluster, r.new = r.StartCluster()
	return r
}

// with returns the same servers for a subtest.
func (r *rig) with(t *testing.T) *rig {
	sub := *r
	sub.T = t
	return &sub
}

func (r *rig) startMinIO(env ...string) stores.Server { return r.StartMinIO(stores.MinIO{Env: env}) }

func (r *rig) command(program string, args ...string) *exec.Cmd {
	cmd := r.Command(program, args...)
	cmd.Env = append(cmd.Env, r.old.Alias("old"), r.new.Alias("new"))
	return cmd
}

// mc runs mc, which must succeed, and returns its output.
func (r *rig) mc(args ...string) string {
	r.Helper()
	out, _ := r.Exec(0, r.command(r.Tool("mc"), args...))
	return out
}

func (r *rig) migrateCommand(flags ...string) *exec.Cmd {
	args := append([]string{"migrate", "old", "--dir", r.cluster.Dir}, flags...)
	return r.command(r.cluster.Binary, args...)
}

// migrate runs objstore migrate, requires an exit status, and returns the report.
func (r *rig) migrate(status int, flags ...string) string {
	r.Helper()
	out, _ := r.Exec(status, r.migrateCommand(flags...))
	return out
}
