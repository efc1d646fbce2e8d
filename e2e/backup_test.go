package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/cluster/pki"
	"objstore/internal/backup"
	"objstore/internal/test/must"
	"objstore/internal/test/testwait"
)

// backupKey creates a key and returns the path of its secret half.
func (c *cluster) backupKey() string {
	path := filepath.Join(c.t.TempDir(), "backup.key")
	c.run("admin", "backup", "keygen", path)
	return path
}

// expectFailure runs a command that must fail and say text.
func (c *cluster) expectFailure(text string, args ...string) {
	c.t.Helper()
	if out, err := c.try(args...); err == nil || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("objstore %v: expected a failure with %q, got %v\n%s", args, text, err, out)
	}
}

// adminTap is a proxy of the test's own node. It records the traffic, and cuts each response after limit bytes.
func adminTap(t *testing.T, n node, limit int64) (endpoint string, traffic func() []byte) {
	target, err := url.Parse(n.Admin)
	must.Succeed(t, err)
	var seen bytes.Buffer
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ModifyResponse = func(r *http.Response) error {
		fmt.Fprintln(&seen, r.Request.URL, r.Request.Header, r.Header)
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.TeeReader(io.LimitReader(r.Body, limit), &seen), r.Body}
		return nil
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return server.URL, func() []byte {
		server.Close()
		return seen.Bytes()
	}
}

// backupRows returns the keys and values of all rows of a backup, joined.
func backupRows(t *testing.T, file, keyFile string, credentials *pki.Credentials) []byte {
	t.Helper()
	data, err := os.ReadFile(file)
	key, keyErr := backup.ReadKey(keyFile)
	must.Succeed(t, errors.Join(err, keyErr))
	r, summary, err := backup.Open(bytes.NewReader(data), key, backup.Origin{Cluster: credentials.Cluster, CACert: credentials.CACert}, nil)
	if err != nil || !bytes.Equal(r.Keys().Seal, credentials.SealKey) {
		t.Fatalf("the backup cannot be opened, or lacks the seal key: %v", err)
	}
	var all []byte
	for range summary.Snapshots {
		_, err := r.NextGroup()
		if err := errors.Join(err, r.Rows(func(k, v []byte) error {
			all = append(append(all, k...), v...)
			return nil
		})); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func TestAnOnlineBackupIsCompleteSecretAndAtomic(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: patientEnv()})
	cl := c.sdk(c.node("n1"), 5)
	key := c.backupKey()
	dir := t.TempDir()
	file, data := filepath.Join(dir, "a.backup"), c.node("n1").Data[0]
	credentials, err := pki.OpenCredentials(data, nil)
	must.Succeed(t, err)
	secrets := []string{c.SecretKey}
	for i := range 6 {
		bucket, body := fmt.Sprint("private-bucket-", i), fmt.Sprint("private inline body ", i)
		createBucket(t, cl, bucket)
		must.Succeed(t, putObject(t, cl, bucket, "key", []byte(body)))
		secrets = append(secrets, bucket, body)
	}
	c.expectFailure("no recovery is open", "admin", "recovery", "finish", "--dir", c.dir)

	c.kill("n4") // its groups have no leader at first
	tap, traffic := adminTap(t, c.node("n2"), 1<<30)
	testwait.Await(t, "a backup", func() error {
		_, err := c.try("admin", "backup", file, "--key-file", key+".pub", "--dir", c.dir, "--endpoint", tap)
		return err
	})
	rows, sent := backupRows(t, file, key, credentials), traffic()
	for _, secret := range secrets {
		if !bytes.Contains(rows, []byte(secret)) || bytes.Contains(sent, []byte(secret)) {
			t.Errorf("%q is missing from the backup, or was sent in the clear", secret)
		}
	}
	var verified struct {
		Decrypted      bool `json:"decrypted"`
		ClusterChecked bool `json:"cluster_checked"`
	}
	if err := json.Unmarshal(c.run("admin", "backup", "verify", file, "--key-file", key, "--dir", data, "--json"), &verified); err != nil || !verified.Decrypted || !verified.ClusterChecked {
		t.Errorf("verify: %+v, %v", verified, err)
	}
	c.run("admin", "backup", "verify", file, "--key-file", key, "--dir", c.dir)
	c.expectFailure("encrypted with another key", "admin", "backup", "verify", file, "--key-file", c.backupKey())

	first := readLog(file)
	cut, traffic := adminTap(t, c.node("n2"), int64(len(first)/2))
	c.expectFailure("exists", "admin", "backup", file, "--key-file", key, "--dir", c.dir)
	c.expectFailure("exists", "admin", "backup", "keygen", key)
	c.expectFailure("is not a backup", "admin", "backup", key, "--force", "--key-file", key, "--dir", c.dir)
	c.expectFailure("the backup is incomplete", "admin", "backup", file, "--force", "--key-file", key, "--dir", c.dir, "--endpoint", cut)
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 || !bytes.Equal(readLog(file), first) || bytes.Contains(traffic(), []byte("AGE-SECRET")) {
		t.Errorf("after the refusals the folder has %v, or the secret key was sent: %v", entries, err)
	}
	out := c.run("admin", "backup", file, "--force", "--key-file", key, "--dir", c.dir)
	if bytes.Equal(readLog(file), first) {
		t.Errorf("--force left the old file:\n%s", out)
	}
}
