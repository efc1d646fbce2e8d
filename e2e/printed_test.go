package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/edge/certpin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// shell is an operator's shell on a node. Its variables name only the node's environment file.
type shell struct {
	t        *testing.T
	bin, dir string
	env      []string
}

// newShell writes the environment file of a node whose first drive is not mounted.
func newShell(t *testing.T, n *testcluster.Node) shell {
	s := shell{t: t, bin: n.Binary, dir: t.TempDir()}
	file := filepath.Join(s.dir, "objstore.env")
	must.WriteFile(t, file, fmt.Sprintf("OBJSTORE_DIRS=\"%s %s\"\n%s\n", t.TempDir(), n.Dirs[0], n.Env[0]))
	return s.with("OBJSTORE_ENV_FILE=" + file)
}

func (s shell) with(variables ...string) shell {
	s.env = append(s.env[:len(s.env):len(s.env)], variables...)
	return s
}

// as returns the shell after the export lines that a command has printed. The endpoint's name does not resolve here.
func (s shell) as(exports string) shell {
	for line := range strings.Lines(exports) {
		if variable, ok := strings.CutPrefix(strings.TrimSpace(line), "export "); ok && !strings.Contains(variable, "ENDPOINT") {
			s = s.with(strings.ReplaceAll(variable, "'", ""))
		}
	}
	return s
}

func (s shell) try(line string) (string, error) {
	cmd := command(s.bin, strings.Fields(line)...)
	cmd.Dir, cmd.Env = s.dir, append(cmd.Env, s.env...)
	return outputOf(cmd)
}

func (s shell) run(line, want string) string {
	s.t.Helper()
	out, err := s.try(line)
	if err != nil || !strings.Contains(out, want) {
		s.t.Fatalf("%s: want %q: %v\n%s", line, want, err, out)
	}
	return out
}

func (s shell) refused(line, want string) {
	s.t.Helper()
	if out, err := s.try(line); err == nil || !strings.Contains(err.Error(), want) {
		s.t.Errorf("%s: want a failure with %q: %v\n%s", line, want, err, out)
	}
}

func (s shell) await(line string) {
	s.t.Helper()
	testwait.Await(s.t, line, func() error {
		_, err := s.try(line)
		return err
	})
}

// sealedHTTPSNode starts a node with its own copy of the node key, and a certificate that lacks its address.
func sealedHTTPSNode(t *testing.T, name, certName string, flags ...string) *testcluster.Node {
	n := spareNode(t, filepath.Join(t.TempDir(), "data"))
	n.Name, n.TLS = name, testcluster.NewCertificate(t, certName)
	key := filepath.Join(t.TempDir(), "node.key")
	must.WriteFile(t, key, strings.Repeat("0123456789abcdef", 4)+"\n")
	n.Env = []string{"OBJ_NODE_KEY_FILE=" + key}
	if len(flags) == 0 {
		n.Env = append(n.Env, "OBJ_ROOT_ACCESS_KEY=root-key", "OBJ_ROOT_SECRET_KEY=root-secret")
	}
	must.Succeed(t, n.Start(flags...))
	t.Cleanup(n.Kill)
	return n
}

func TestCommandsWorkAsPrintedOnASealedNodeWithHTTPS(t *testing.T) {
	t.Parallel()
	n1 := sealedHTTPSNode(t, "n1", "n1.example.net")
	root := newShell(t, n1)
	root.await("admin bucket list")
	root.run("admin info", "formed")

	root.run("admin bucket add photos", "Created bucket photos")
	exports := root.run("admin user add alice --bucket photos --access read-write", "AWS_ENDPOINT_URL=https://n1.example.net:")
	alice := root.as(exports)
	must.WriteFile(t, filepath.Join(root.dir, "cat.jpg"), "a cat")
	alice.run("cp --no-rdma cat.jpg s3://photos/", "Copied")
	alice.refused("admin info", "admin:GetInfo")
	addBuckets(root, alice)

	root.run("bench --op put --size 1KiB --duration 100ms", "put")
	root.run("rdma-bench --op put --via http --sizes 1KiB --count 4", "http")
	source := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host, _ = strings.Cut(n1.S3(), "://") },
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}})
	defer source.Close()
	withSource := root.with("MC_HOST_old=" + strings.Replace(source.URL, "//", "//root-key:root-secret@", 1))
	withSource.refused("migrate old/photos --to copies", "the same store") // only the node's answer can show that
	root.run("admin diagnose --no-speedtest", ".tar.gz")
	root.run("admin backup keygen backup.key", "Created")
	root.run("admin backup . --key-file backup.key.pub --keep 1", "Saved")
	saved := strings.Fields(root.run("admin backup . --key-file backup.key.pub --keep 1", "Removed"))[1]
	root.run("admin backup verify --key-file backup.key "+saved, "rows in")

	// The node follows a renewal. It keeps its certificate through a broken one, and so do the commands.
	renewed := testcluster.NewCertificate(t, "*.example.net")
	pin, err := certpin.OfFile(renewed.File)
	must.Succeed(t, errors.Join(err, os.Rename(renewed.File, n1.TLS.File), os.Rename(renewed.KeyFile, n1.TLS.KeyFile)))
	testwait.Await(t, "the renewal", func() error {
		root.run("admin bucket ls", "photos")
		if text := readLog(filepath.Join(n1.Dirs[0], "endpoints.json")); !strings.Contains(string(text), pin) {
			return fmt.Errorf("endpoints.json has %s", text)
		}
		return nil
	})
	must.WriteFile(t, n1.TLS.File, "half written")
	token := filepath.Join(root.dir, "token")
	must.WriteFile(t, token, root.run("cluster token", "objt"))

	// Another node has no root key, until it gets a copy. That names a key file which its machine lacks.
	n2 := sealedHTTPSNode(t, "n2", "*.example.net", "--join", n1.Internode(), "--token-file", token)
	second := newShell(t, n2)
	second.as(exports).await("cp --no-rdma s3://photos/cat.jpg .")
	second.refused("admin info", "put your copy of that file into a data folder")
	copied := filepath.Join(n2.Dirs[0], "credentials.json")
	must.WriteFile(t, copied, string(readLog(filepath.Join(n1.Dirs[0], "credentials.json"))))
	must.Succeed(t, os.Remove(strings.TrimPrefix(n1.Env[0], "OBJ_NODE_KEY_FILE=")))
	second.run("admin node ls", "n2")

	// A folder vouches only for its own node.
	endpoints := filepath.Join(n2.Dirs[0], "endpoints.json")
	must.WriteFile(t, endpoints, strings.ReplaceAll(string(readLog(endpoints)), n2.Host, n1.Host))
	second.refused("admin info", "not the one of the data folder's node")
}

// addBuckets starts with a bucket photos that belongs to root and has an object.
func addBuckets(root, alice shell) {
	root.run("admin bucket create photos", "exists already")
	root.refused("admin bucket add photos --versioning", "is in use without versioning")
	root.refused("admin bucket add photos --quota 1GiB", "is in use without that quota")
	root.refused("admin bucket add photos --owner alice", "belongs to root")
	root.refused("admin bucket add logs --owner alcie", "no such user")
	root.refused("admin bucket add Logs!", "exit status 2")
	root.run("admin bucket add logs --owner Alice", "Created bucket logs. Its owner is alice")
	root.refused("admin bucket add logs --owner alice --object-lock", "has no object lock")
	root.run("admin bucket add logs --owner alice --versioning --json", `"versioning": "enabled"`)
	root.run("admin bucket add vault --object-lock --quota 1KiB --json", `"object_lock": true`)
	root.run("admin bucket show vault --json", `"quota_bytes": 1024`)

	// The admin port gives no right that the S3 port refuses.
	allow := func(actions ...string) {
		policy := `{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Resource": "*", "Action": ["` + strings.Join(actions, `", "`) + `"]}}`
		must.WriteFile(root.t, filepath.Join(root.dir, "policy.json"), policy)
		root.run("admin policy put maker policy.json", "")
	}
	allow("admin:SetBucketQuota")
	root.run("admin policy attach maker --user alice", "")
	alice.refused("admin bucket add hers", "s3:CreateBucket")
	allow("admin:SetBucketQuota", "s3:CreateBucket")
	alice.refused("admin bucket add hers --versioning", "s3:PutBucketVersioning")
	alice.refused("admin bucket add hers --owner root", "admin:UpdateUser")
	allow("admin:SetBucketQuota", "s3:CreateBucket", "s3:PutBucketVersioning")
	alice.refused("admin bucket add hers --object-lock", "s3:PutBucketObjectLockConfiguration")
	alice.run("admin bucket add hers --versioning", "Created bucket hers. Its owner is alice")
}
