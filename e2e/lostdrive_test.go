package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// TestAnyDriveOfANodeMayBeLost takes the first drive away from a node of several, for good, starts the node without that
// folder as it asks for, and puts a new one in the drive's place. The first drive is the one on which group 0 begins.
func TestAnyDriveOfANodeMayBeLost(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name          string
		nodes, drives int
		lost          string
	}{
		{"the only node", 1, 4, "n1"},
		{"one of four nodes", 4, 2, "n2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			const bucket, limit = "lost", patience.Limit
			c := startCluster(t, options{env: []string{"OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0"},
				args: []string{"--nodes", fmt.Sprint(tc.nodes), "--drives", fmt.Sprint(tc.drives)}})
			rc := newRawClient(c, 30*time.Second)
			defer rc.close()
			makeRawBucket(t, rc, c.Nodes[0].S3, bucket)
			want := map[string][]byte{}
			for i, size := range []int{1 << 10, 100 << 10, 5 << 20} {
				key := fmt.Sprint("key-", i)
				want[key] = rawBody(key, size)
				if a := rc.settled(t, c.Nodes[0].S3, "PUT", bucket, key, want[key]); a.status != 200 {
					t.Fatalf("put %s: %d: %s", key, a.status, a.body)
				}
			}
			lost := c.node(tc.lost)
			if tc.nodes == 1 {
				c.waitGroup0(t, 3)
			}
			_, id, err := c.driveState(lost.Data[0])
			if err != nil {
				t.Fatal(err)
			}
			c.kill(tc.lost)
			if err := os.Rename(lost.Data[0], lost.Data[0]+"-lost"); err != nil {
				t.Fatal(err)
			}
			dir := c.dir
			if tc.nodes == 1 {
				dir = lost.Data[1] // nothing else is left of the cluster
			}
			stop := c.serve(t, lost, lost.Data[1:])
			read := func(when string) {
				t.Helper()
				for key, body := range want {
					testwait.AwaitWithin(t, limit, key+" "+when, func() error {
						a, err := rc.do(context.Background(), lost.S3, "GET", bucket, key, "", nil)
						if err == nil && (a.status != 200 || !bytes.Equal(a.body, body)) {
							err = fmt.Errorf("status %d, %d of %d bytes", a.status, len(a.body), len(body))
						}
						return err
					})
				}
			}
			read("without the drive")
			c.saysMissing(t, dir, id)
			c.waitHealth(t, dir, fmt.Sprintf("DEGRADED: drive %d is missing", id))
			fresh := lost.Data[0]
			if err := os.Mkdir(fresh, 0o700); err != nil {
				t.Fatal(err)
			}
			testwait.AwaitWithin(t, limit, "the drive to be replaced", func() error {
				_, err := c.try("admin", "drive", "replace", fmt.Sprint(id), "--path", fresh+"/", "--dir", dir)
				return err
			})
			read("with a new drive")
			c.waitRefilled(t, fresh, dir)
			var task struct {
				State, Op string
				Repair    *struct{ Known bool }
			}
			if out, err := c.try("admin", "drive", "status", fmt.Sprint(id), "--json", "--dir", dir); err != nil || json.Unmarshal(out, &task) != nil ||
				task.State != "active" || task.Op != "inventory" || task.Repair == nil {
				t.Errorf("the status of the new drive: %v %s, expected its inventory and what is to be repaired", err, out)
			}
			stop()
			defer c.serve(t, lost, lost.Data[1:])() // the node remembers the new folder
			read("after a restart")
			c.waitHealth(t, dir, "HEALTHY")
		})
	}
}

// saysMissing checks what an operator is told of a drive without which its node was started.
func (c *cluster) saysMissing(t *testing.T, dir string, id int) {
	t.Helper()
	want := fmt.Sprintf("objstore admin drive replace %d", id)
	testwait.Await(t, "the drive to be missing", func() error {
		info, err := c.try("admin", "info", "--dir", dir)
		if err == nil && !(strings.Contains(string(info), fmt.Sprintf("DEGRADED: drive %d is missing", id)) && strings.Contains(string(info), want)) {
			err = fmt.Errorf("admin info: %s", info)
		}
		return err
	})
	if out, err := c.try("admin", "drive", "status", fmt.Sprint(id), "--dir", dir); err != nil || !strings.Contains(string(out), "missing") || !strings.Contains(string(out), want) {
		t.Errorf("admin drive status: %v %s", err, out)
	}
}

// waitGroup0 waits until group 0 has so many voters.
func (c *cluster) waitGroup0(t *testing.T, voters int) {
	t.Helper()
	testwait.Await(t, fmt.Sprint(voters, " voters of group 0"), func() error {
		info, err := c.groups(c.dir)
		if err != nil {
			return err
		}
		have := 0
		for _, g := range info.Groups {
			for _, m := range g.Members {
				if g.ID == 0 && !m.Learner {
					have++
				}
			}
		}
		if have != voters {
			return fmt.Errorf("there are %d", have)
		}
		return nil
	})
}

// serve runs a killed node of the cluster by itself on these folders until stop is called.
func (c *cluster) serve(t *testing.T, n node, folders []string, flags ...string) (stop func()) {
	t.Helper()
	s3, err := netip.ParseAddrPort(strings.TrimPrefix(n.S3, "http://"))
	must.Succeed(t, err)
	server := &testcluster.Node{Name: n.Name, Binary: c.bin, Host: s3.Addr().String(), Port: int(s3.Port()), Dirs: folders,
		Env: c.settings(), Log: filepath.Join(t.TempDir(), n.Name)}
	testcluster.Manage(t, &testcluster.Cluster{Nodes: []*testcluster.Node{server}})
	must.Succeed(t, server.Start(append([]string{"--allow-shared-device"}, flags...)...))
	stop = func() {
		_ = testcluster.StopNodes(syscall.SIGTERM, server) // it is judged by what it served
	}
	t.Cleanup(stop)
	return stop
}
