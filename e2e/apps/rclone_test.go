package apps

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"testing"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

func TestARecentRcloneWorksAsDocumented(t *testing.T) {
	testcluster.Soak(t)
	f := newFixture(t, startCluster(t), "team")
	testRclone(f, testenv.AppTool(f, "opentofu/bin/rclone"))
}

// becomeUser adds a user with these flags, whose key the application then has.
func (f *fixture) becomeUser(rights ...string) {
	f.Helper()
	args := []string{"admin", "user", "add", f.bucket, "--json", "--dir", f.cluster.Nodes[0].Data[0] + "/../.."}
	var key devcluster.Credentials
	f.check(json.Unmarshal(f.run(testcluster.MustBinary(f), append(args, rights...)...), &key))
	f.env = append(f.env, "AWS_ACCESS_KEY_ID="+key.AccessKey, "AWS_SECRET_ACCESS_KEY="+key.SecretKey)
}

// testRclone uses the remote of docs/clients.md, as a user who may not create buckets.
func testRclone(f *fixture, rclone string) {
	page := must.ReadFile(f, "../../docs/clients.md")
	f.createBucket()
	f.becomeUser("--bucket", f.bucket, "--access", "read-write")
	f.env = append(f.env, "AWS_ENDPOINT_URL="+f.endpoint, "PATH="+filepath.Dir(rclone))
	f.run("sh", "-c", string(regexp.MustCompile(`(?m)^rclone config create store .*`).Find(page)))

	data, remote := []byte("data\n"), "store:"+f.bucket
	f.writeTree("source", tree{"a.txt": data})
	f.run(rclone, "copy", "source/a.txt", remote+"/new/")
	f.run(rclone, "copyto", "source/a.txt", remote+"/b.txt")
	f.run("sh", "-c", "echo data | rclone rcat "+remote+"/c.txt")
	f.run(rclone, "sync", "-M", "--s3-storage-class", "REDUCED_REDUNDANCY", "source", remote+"/reduced")
	f.requireTree(f.readObjects(""), tree{"new/a.txt": data, "b.txt": data, "c.txt": data, "reduced/a.txt": data})
	f.requireContains(f.refused(rclone, "mkdir", "--retries=1", "store,no_check_bucket=false:other"), "s3:CreateBucket")
}
