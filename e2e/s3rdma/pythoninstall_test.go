package s3rdma

import (
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/internal/test/testcluster"
)

func TestInstalledPythonPackageMovesATensor(t *testing.T) {
	c := start(t, 1)
	script, err := filepath.Abs(pythonDir + "/tests/installed/round_trip.py")
	c.check(err)
	hosts := map[string][]string{"dc": c.pythonEnv(), "http": withoutAdapter(t, c.pythonEnv())}
	for source, python := range testcluster.InstallPythonPackage(t, "../..") {
		for transport, env := range hosts {
			t.Run(source+" by "+transport, func(t *testing.T) {
				if (source == "wheel") != (transport == "dc") {
					testcluster.Soak(t) // CI has each source and each transport once
				}
				cmd := exec.Command(python, "-I", script, transport, c.nodes[0].admin())
				cmd.Dir, cmd.Env = t.TempDir(), env
				runLogged(t, cmd)
			})
		}
	}
}
