package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// TestEitherOfTwoDrivesMayBeLost takes both drives away from a node that has two, one after the other, each for good. Neither
// has a majority of the metadata without the other; it has all of it.
func TestEitherOfTwoDrivesMayBeLost(t *testing.T) {
	t.Parallel()
	for first := range testcluster.SoakSize(1, 2) {
		t.Run(fmt.Sprint("drive ", first+1, " first"), func(t *testing.T) {
			c := startCluster(t, options{env: []string{"OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0"}, args: []string{"--nodes", "1", "--drives", "2"}})
			s := newStored(t, c, "two")
			s.put("before")
			n := c.node("n1")
			c.waitVoters(t, 2, c.dir)
			s.settle()
			c.kill("n1")
			for _, lost := range []int{first, 1 - first} {
				gone, left, id := n.Data[lost], n.Data[1-lost], fmt.Sprint(lost+1)
				if err := os.Rename(gone, filepath.Join(t.TempDir(), "lost")); err != nil {
					t.Fatal(err)
				}
				stop := c.serve(t, n, []string{left})
				testwait.Await(t, "the number of the lost drive", func() error {
					_, number, err := c.driveState(gone)
					if err == nil && fmt.Sprint(number) != id {
						t.Fatalf("drive %s has the number %d", id, number)
					}
					return err
				})
				stop()
				stop = c.serve(t, n, []string{left}, "--forsake", id)
				s.read(n)
				small := "alone " + id // a small body is metadata, and taken
				s.want[small] = rawBody(small, 1<<10)
				if a := s.rc.settled(t, n.S3, "PUT", s.bucket, small, s.want[small]); a.status != 200 {
					t.Fatalf("put %s: %d: %s", small, a.status, a.body)
				}
				stop()
				stop = c.serve(t, n, []string{left}, "--forsake", id) // the flag is still there
				s.read(n)
				if err := os.Mkdir(gone, 0o700); err != nil {
					t.Fatal(err)
				}
				testwait.Await(t, "the drive to be replaced", func() error {
					_, err := c.try("admin", "drive", "replace", id, "--path", gone, "--dir", left)
					return err
				})
				stop()
				stop = c.serve(t, n, n.Data)
				s.read(n)
				s.put("after " + id)
				c.waitVoters(t, 2, left)
				c.waitRefilled(t, gone, left)
				s.read(n)
				stop()
			}
		})
	}
}

// TestEitherOfTwoNodesMayBeLost takes a node away from two, for good, and puts a new one in its place.
func TestEitherOfTwoNodesMayBeLost(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ lost, left string }{{"n1", "n2"}, {"n2", "n1"}}[:testcluster.SoakSize(1, 2)] {
		t.Run(tc.lost, func(t *testing.T) {
			c := startCluster(t, options{env: []string{"OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0"}, args: []string{"--nodes", "2", "--drives", "1"}})
			s := newStored(t, c, "two")
			s.put("before")
			c.waitVoters(t, 2, c.dir)
			s.settle()
			lost, left := c.node(tc.lost), c.node(tc.left)
			_, id, err := c.driveState(lost.Data[0])
			if err != nil {
				t.Fatal(err)
			}
			c.kill(tc.left)
			if out, err := c.try(spareNode(t, left.Data[0]).Argv("--allow-shared-device", "--forsake", fmt.Sprint(id))[1:]...); err == nil || !strings.Contains(err.Error()+string(out), "which still answers at") {
				t.Errorf("forsaking a node that is up: %v %s", err, out)
			}
			c.kill(tc.lost)
			if err := os.Rename(lost.Data[0], filepath.Join(t.TempDir(), "lost")); err != nil {
				t.Fatal(err)
			}
			dir := c.dir // has the root credential, which is lost with the node that founded the cluster
			c.serve(t, left, left.Data, "--forsake", fmt.Sprint(id))
			s.read(left)
			token := filepath.Join(t.TempDir(), "token")
			testwait.Await(t, "a token for the place of the lost node", func() error {
				out, err := c.try("cluster", "token", "--replace", tc.lost, "--dir", dir)
				if err != nil {
					return err
				}
				return os.WriteFile(token, out, 0o600)
			})
			c.serve(t, lost, lost.Data, "--join", "http://"+left.Internode+"/", "--token-file", token)
			c.waitVoters(t, 2, dir)
			c.waitRefilled(t, lost.Data[0], dir)
			s.put("after")
			s.read(lost)
		})
	}
}

// waitRefilled waits until a drive that was replaced has everything that belongs on it.
func (c *cluster) waitRefilled(t *testing.T, drive, dir string) {
	t.Helper()
	testwait.Await(t, "everything to be rebuilt", func() error {
		if _, err := os.Stat(filepath.Join(drive, "refill.json")); err == nil {
			return fmt.Errorf("refill.json is still there")
		}
		out, err := c.try("admin", "info", "--json", "--dir", dir)
		var info repairInfo
		if err == nil {
			err = json.Unmarshal(out, &info)
		}
		if err == nil && info.Repair.Pending+info.Repair.Lost != 0 {
			err = fmt.Errorf("%+v", info.Repair)
		}
		return err
	})
}

// settle waits until both voters of group 0 have what its leader notes a tick after the second one got its vote. Until then it is
// not known that the first has nothing more, and forsaking is refused.
func (s *stored) settle() {
	s.t.Helper()
	testwait.Await(s.t, "group 0 to be settled", func() error {
		info, err := s.c.groups(s.c.dir)
		if err != nil {
			return err
		}
		for _, g := range info.Groups {
			if g.ID == 0 && g.Settled {
				return nil
			}
		}
		return fmt.Errorf("it is not among %+v", info.Groups)
	})
	makeRawBucket(s.t, s.rc, s.c.Nodes[0].S3, "later") // the note comes before it in the log, and both have it
}

// waitVoters waits until every metadata group and group 0 have so many voters.
func (c *cluster) waitVoters(t *testing.T, voters int, dir string) {
	t.Helper()
	testwait.Await(t, fmt.Sprint(voters, " voters of each group"), func() error {
		info, err := c.groups(dir)
		if err != nil {
			return err
		}
		if len(info.Groups) < 2 {
			return fmt.Errorf("%d groups", len(info.Groups))
		}
		for _, g := range info.Groups {
			have := 0
			for _, m := range g.Members {
				if !m.Learner {
					have++
				}
			}
			if have != voters {
				return fmt.Errorf("group %d has %d", g.ID, have)
			}
		}
		return nil
	})
}
