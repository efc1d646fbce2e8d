package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/testwait"
)

// driveState asks for the state and the number of the drive at a path.
func (c *cluster) driveState(path string) (state string, id int, err error) {
	out, err := c.try("admin", "info", "--json", "--dir", c.dir)
	if err != nil {
		return "", 0, err
	}
	var info struct {
		Drives []struct {
			ID          int
			Path, State string
		} `json:"drives"`
	}
	if err := json.Unmarshal(out, &info); err != nil {
		return "", 0, err
	}
	for _, d := range info.Drives {
		if d.Path == path {
			return d.State, d.ID, nil
		}
	}
	return "", 0, fmt.Errorf("no drive at %s", path)
}

func (c *cluster) waitDrive(t *testing.T, path, want string) (id int) {
	t.Helper()
	testwait.Await(t, path+" to be "+want, func() error {
		state, n, err := c.driveState(path)
		if err == nil && state != want {
			err = fmt.Errorf("it is %s", state)
		}
		id = n
		return err
	})
	return id
}

// fence starts a node with its drive's superblock gone, as a file system leaves it that lost its log, until the cluster has
// the drive as fenced. It returns what brings the superblock back.
func (c *cluster) fence(t *testing.T, name string) (restore func()) {
	t.Helper()
	data := c.node(name).Data[0]
	super := filepath.Join(data, "shardstore")
	c.kill(name)
	was, err := os.ReadFile(super)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(super, 0); err != nil {
		t.Fatal(err)
	}
	c.startNode(name)
	c.waitDrive(t, data, "fenced")
	return func() {
		if err := os.WriteFile(super, was, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// stored is what a test has put into a bucket: small and large bodies.
type stored struct {
	t      *testing.T
	c      *cluster
	rc     *rawClient
	bucket string
	want   map[string][]byte
}

func newStored(t *testing.T, c *cluster, bucket string) *stored {
	t.Helper()
	s := &stored{t, c, newRawClient(c, 30*time.Second), bucket, map[string][]byte{}}
	t.Cleanup(s.rc.close)
	makeRawBucket(t, s.rc, c.Nodes[0].S3, bucket)
	return s
}

// put stores one object of each size through the first node.
func (s *stored) put(prefix string) {
	s.t.Helper()
	for i, size := range []int{1 << 10, 100 << 10, 1 << 20, 5 << 20, 9 << 20} {
		key := fmt.Sprintf("%s-%d", prefix, i)
		s.want[key] = rawBody(key, size)
		if a := s.rc.settled(s.t, s.c.Nodes[0].S3, "PUT", s.bucket, key, s.want[key]); a.status != 200 {
			s.t.Fatalf("put %s: %d: %s", key, a.status, a.body)
		}
	}
}

// read compares everything that was put.
func (s *stored) read(via node) {
	s.t.Helper()
	for key, body := range s.want {
		if a := s.rc.settled(s.t, via.S3, "GET", s.bucket, key, nil); a.status != 200 || !bytes.Equal(a.body, body) {
			s.t.Errorf("%s through %s: status %d, %d of %d bytes", key, via.Name, a.status, len(a.body), len(body))
		}
	}
}

// whole waits for repair; then every shard is there, and all is read.
func (s *stored) whole() {
	s.t.Helper()
	s.c.waitRepaired()
	for key, body := range s.want {
		if err := s.c.allOK(s.bucket, key); len(body) > 8<<10 && err != nil {
			s.t.Errorf("%s: %v", key, err)
		}
	}
	s.read(s.c.Nodes[3])
}

// TestAFencedDriveIsLiftedOrReplaced takes the only drive of a node through both: the node's metadata is on it, too.
//
//test:race-nodes-soak
func TestAFencedDriveIsLiftedOrReplaced(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: []string{"OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0"}})
	s := newStored(t, c, "drives")
	s.put("before")
	c.waitRepaired() // a node that was late with a shard has it now: there is to be one to remove

	// Lifted: refused while the drive cannot be read, then with a shard gone that the check has to find.
	data := c.node("n2").Data[0]
	restore := c.fence(t, "n2")
	id := fmt.Sprint(c.waitDrive(t, data, "fenced"))
	if out, err := c.try("admin", "drive", "lift", id, "--dir", c.dir); err == nil || !strings.Contains(err.Error()+string(out), "cannot be read") {
		t.Errorf("lifting the fence of a drive that cannot be read: %v %s", err, out)
	}
	s.put("fenced")
	c.kill("n2")
	restore()
	c.startNode("n2")
	c.waitInventory(t, data) // the drive missed a run
	files, err := filepath.Glob(filepath.Join(data, "shards", "*", "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no shard in a file on %s: %v", data, err)
	}
	if err := os.Remove(files[0]); err != nil {
		t.Fatal(err)
	}
	var task struct{ Checked, Bad, Unknown int }
	if err := json.Unmarshal(c.run("admin", "drive", "lift", id, "--json", "--dir", c.dir), &task); err != nil || task.Bad < 1 || task.Unknown != 0 || task.Checked < 4 {
		t.Errorf("lift: %+v, %v; expected at least 4 shards checked and the removed one found", task, err)
	}
	c.waitDrive(t, data, "active")
	s.put("lifted")
	s.whole()

	// Replaced: by a folder that is then put in the old one's place. It is the drive that the cluster began on.
	data = c.node("n1").Data[0]
	c.fence(t, "n1")
	id = fmt.Sprint(c.waitDrive(t, data, "fenced"))
	fresh := data + "-new"
	if out, err := c.try("admin", "drive", "replace", id, "--path", fresh, "--dir", c.dir); err == nil || !strings.Contains(err.Error(), fresh+" does not exist") {
		t.Errorf("a folder that is not there, as that of a drive that is not mounted: %v %s", err, out)
	}
	if err := os.Mkdir(fresh, 0o700); err != nil { // fails if the refused command made it
		t.Fatal(err)
	}
	c.run("admin", "drive", "replace", id, "--path", fresh, "--dir", c.dir)
	c.kill("n1")
	if err := os.Rename(data, data+"-old"); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(fresh, data); err != nil {
		t.Fatal(err)
	}
	c.startNode("n1")
	c.waitInventory(t, data)
	s.put("replaced")
	s.whole()
	c.kill("n3") // what n1 has is needed now
	s.read(c.Nodes[3])
}

// waitInventory waits until the drive at dir needs no inventory.
func (c *cluster) waitInventory(t *testing.T, dir string) {
	t.Helper()
	testwait.Await(t, "the inventory of "+dir, func() error {
		if _, err := os.Stat(filepath.Join(dir, "refill.json")); err == nil {
			return fmt.Errorf("refill.json is still there")
		}
		return nil
	})
}
