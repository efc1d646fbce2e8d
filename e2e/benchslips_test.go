package e2e

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

func TestABenchmarkNeedsOnlyAGrantAndLeavesNothingUnsaid(t *testing.T) {
	t.Parallel()
	r := stores.New(t)
	dev, store := r.StartCluster()
	objstore := func(as stores.Server, status int, line string, texts ...string) string {
		t.Helper()
		cmd := r.Command(testcluster.MustBinary(t), strings.Fields(line)...)
		cmd.Env = append(append(cmd.Env, as.Keys()...), "AWS_ENDPOINT_URL="+store.URL, "OBJSTORE_ADMIN_ENDPOINT="+dev.Nodes[0].Admin)
		out, errs := r.Exec(status, cmd)
		r.Mentions(errs, texts...)
		return out
	}
	addUser := func(line string) stores.Server {
		var key struct {
			AccessKey string `json:"access_key"`
			SecretKey string `json:"secret_key"`
		}
		r.Check(json.Unmarshal([]byte(objstore(store, 0, "admin user add --json "+line)), &key))
		return r.Connect(store.URL, key.AccessKey, key.SecretKey)
	}
	r.Put(store, "plain", "")
	r.Put(store, "shared", "")
	r.VersionedBucket(store, "history")
	r.Check(os.WriteFile(filepath.Join(r.Home, "policy"), []byte(`{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::shared/*"}]}`), 0o600))
	objstore(store, 0, "admin policy put uploads policy")
	writer := addUser("writer --bucket plain --bucket history --bucket absent --access read-write")
	uploader := addUser("uploader --policy uploads")

	const (
		bench     = "bench --size 1KiB --objects 2 --concurrency 1 --duration 10ms --op "
		rdmaBench = "rdma-bench --via http --sizes 1KiB --concurrency 1 --count 1 --op "
	)
	for command, notDeleted := range map[string]int{bench: 3, rdmaBench: 1} {
		objstore(writer, 0, command+"get --bucket plain")
		objstore(writer, 0, command+"put --bucket plain --prefix mine/")
		objstore(writer, 1, command+"put --bucket absent", "AccessDenied")
		objstore(writer, 2, command+"put --bucket history", "has versioning", "--keep")
		objstore(uploader, notDeleted, command+"put --bucket shared", "remain under shared/")
		objstore(uploader, 0, command+"put --bucket shared --keep")
	}
	for _, bucket := range []string{"plain", "history"} {
		if _, list := r.Call(store, http.MethodGet, bucket, "versions=", ""); strings.Contains(string(list), "<Key>") {
			t.Errorf("objects remain: %s", list)
		}
	}
	objstore(writer, 0, bench+"put --bucket history --keep")
	objstore(writer, 1, bench+"delete --bucket plain --no-prepare --prefix mistyped/", "are not there")
	objstore(store, 1, "admin speedtest net --transport rdma", "only one node")
}
