package s3rdma

import (
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/client"
	"objstore/e2e/internal/release"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

// lastRelease returns the binary of the only release that must work with this version.
func lastRelease(t *testing.T) string {
	t.Helper()
	needDevice(t)
	return release.MustBinary(t, release.Last)
}

// releasedPythonPath is pythonPath for the package of a release.
func releasedPythonPath(t *testing.T, commit string) string {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "release.zip")
	runLogged(t, exec.Command("git", "-C", "../..", "--git-dir=.git", "archive", "-o", archive,
		commit+":python/src"))
	return "PYTHONPATH=" + archive
}

func TestClientsOfTheLastReleaseWorkWithTheseNodes(t *testing.T) {
	old := lastRelease(t)
	start(t, 4).checkClients(old, releasedPythonPath(t, release.Last))
}

func TestTheseClientsWorkWithNodesOfTheLastRelease(t *testing.T) {
	c := start(t, 4, envBinary+"="+lastRelease(t))
	c.checkClients(c.bin, pythonPath(t))
}

// checkClients stores and reads data over HTTP, DC and RC, with the clients of one version. The
// binary's rdma-bench and cp are programs of its Go client.
func (c *cluster) checkClients(binary, pythonPath string) {
	c.bucket(c.client(0, nil), "bucket")
	c.awaitWrites()
	with := func(t *testing.T) *cluster {
		other := *c
		other.t, other.bin = t, binary
		return &other
	}
	c.t.Run("Go", func(t *testing.T) {
		c := with(t)
		for _, transport := range []string{"dc", "rc"} {
			c.expectBodies("mlx5_0@"+clientAddr, transport, nil, "--transport", transport)
		}
	})
	c.t.Run("cp", func(t *testing.T) {
		r := &cpRig{stores.New(t), with(t)}
		r.randomFile("in/large", 17<<20)
		r.randomFile("in/small/a b+c", 20_000)
		r.randomFile("in/small/empty", 0)
		for way, flag := range map[string]string{"RDMA": "--no-rdma=false", "HTTP": "--no-rdma"} {
			remote := "s3://bucket/" + way
			r.succeeds(r.cp("in", remote, flag), "MiB by "+way)
			r.succeeds(r.cp(remote, "out", flag), "MiB by "+way)
			r.succeeds(r.cp("in", remote, flag), "Skipped 3 files")
			r.compareAndRemove("in")
		}
	})
	c.t.Run("Python", func(t *testing.T) {
		python := testcluster.Python(t, "botocore")
		for _, way := range []string{"dc", "rc", "http"} {
			cmd := exec.Command(python, "testdata/round_trip.py", way)
			cmd.Env = append(with(t).pythonEnv(), pythonPath)
			if way == "http" {
				cmd.Env = withoutAdapter(t, cmd.Env)
			}
			runLogged(t, cmd)
		}
	})
}

func TestNodesOfBothVersionsPlaceForEachOther(t *testing.T) {
	needPlacementMemory(t)
	binary := lastRelease(t)
	r := newOrderingRig(startEach(t, 4, func(i int) []string {
		if i < 2 {
			return []string{noHedge, envBinary + "=" + binary}
		}
		return []string{noHedge}
	}))
	r.poll("an object with a data shard on a node of each version", func() error {
		data, _ := r.roles(r.key)
		if len(data) == 2 && data[0] < 2 && data[1] >= 2 {
			return nil
		}
		r.put(r.key, r.body)
		return errorf("the nodes %v have them", data)
	})
	data, _ := r.roles(r.key)
	r.faults(lateWrites)
	for _, gateway := range []int{1 - data[0], 5 - data[1]} { // Each version has one node without a data shard.
		cl := r.goClient(gateway, client.TransportDC)
		r.poll("both holders to place", func() error { // A busy node may leave its shards to the gateway.
			wrong, by := r.wrongInGo(cl), r.writes()
			if wrong != "" {
				t.Fatalf("node %d: wrong bytes from %q", gateway, wrong)
			}
			if by[data[0]].relaxed == 0 || by[data[1]].relaxed == 0 {
				return errorf("the nodes wrote %+v for node %d", by, gateway)
			}
			return nil
		})
	}
}
