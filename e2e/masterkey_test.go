package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/e2e/internal/diagnosed"
	"objstore/internal/patience"
)

// awaitAdmin repeats an admin command until it has the outcome and prints all the texts.
func (c *cluster) awaitAdmin(command string, succeeds bool, texts ...string) {
	c.t.Helper()
	poll(c.t, time.Now().Add(patience.Limit), fmt.Sprintf("admin %s to print %q", command, texts), func() error {
		out, err := c.try(append(strings.Fields("admin "+command), "--dir", c.Nodes[0].Data[0])...)
		got, ok := fmt.Sprint(string(out), err), succeeds == (err == nil)
		for _, text := range texts {
			ok = ok && strings.Contains(got, text)
		}
		if !ok {
			return fmt.Errorf("it printed: %s", got)
		}
		return nil
	})
}

// awaitAnswer repeats a request, because keys and errors are cached.
func awaitAnswer(t *testing.T, status int, text string, request func() error) {
	t.Helper()
	poll(t, time.Now().Add(patience.Limit), fmt.Sprintf("the answer %d %q", status, text), func() error {
		err := request()
		if a, _ := answered(err); err == nil && status == http.StatusOK || a.status == status && strings.Contains(a.message, text) {
			return nil
		}
		return cmp.Or(err, errors.New("the request succeeded"))
	})
}

func (s *stored) awaitPut(via node, key, masterKey string, status int, text string) {
	s.t.Helper()
	client := s.c.sdk(via, 1)
	awaitAnswer(s.t, status, text, func() error {
		_, err := client.PutObject(s.t.Context(), &s3.PutObjectInput{Bucket: &s.bucket, Key: &key,
			Body: bytes.NewReader(s.want[key]), ServerSideEncryption: "aws:kms", SSEKMSKeyId: &masterKey})
		return err
	})
}

func (s *stored) awaitGet(via node, key string, status int, text string) {
	s.t.Helper()
	client := s.c.sdk(via, 1)
	awaitAnswer(s.t, status, text, func() error {
		_, err := readDigest(s.t, client, s.bucket, key)
		return err
	})
}

// newUnderKey creates a bucket with the objects "inline" and "large".
func newUnderKey(c *cluster, bucket, masterKey string) *stored {
	s := newStored(c.t, c, bucket)
	for key, size := range map[string]int{"inline": 100, "large": 2<<20 + 1} {
		s.want[key] = rawBody(bucket+key, size)
		s.awaitPut(c.Nodes[0], key, masterKey, 200, "")
	}
	return s
}

func (s *stored) awaitUnreadable(via node, status int, text string) {
	s.t.Helper()
	s.awaitGet(via, "large", status, text)
}

func (s *stored) awaitReadable(via node) {
	s.t.Helper()
	s.awaitGet(via, "inline", 200, "")
	s.read(via)
}

// wantUndisclosed searches the logs and a diagnose archive.
func (c *cluster) wantUndisclosed(secrets ...string) {
	c.t.Helper()
	archive := filepath.Join(c.t.TempDir(), "diagnose.tar.gz")
	_, _ = c.try("admin", "diagnose", archive, "--no-speedtest", "--dir", c.dir) // Unpack fails without an archive
	files := diagnosed.Unpack(c.t, archive)
	for _, log := range c.dev.Logs() {
		files[log] = string(readLog(log))
	}
	for name, text := range files {
		for _, secret := range secrets {
			if strings.Contains(text, strings.TrimSpace(secret)) {
				c.t.Errorf("%s has a secret", name)
			}
		}
	}
}

func TestAKeyFileIsCheckedRotatedAndGivenUp(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{nodes: 1, env: []string{"OBJ_KMS_CACHE_TIME=1s"}})
	n1, file := c.Nodes[0], filepath.Join(c.dir, "master.key")
	first, second := string(readLog(file)), strings.Repeat("5c", 32)
	c.awaitAdmin("info", true, "default (file:")

	// A wrong key, before anything is encrypted.
	c.stop()
	writeFile(t, file, second)
	c.start()
	c.awaitAdmin("info", true, "DEGRADED: node n1 cannot use the master key", "lacks version")
	if v, err := c.metric("objstore_kms_key_unusable"); v != 1 || !strings.Contains(string(readLog(c.dir+"/n1/log")), "wrong master key") {
		t.Errorf("the metric (%v, %v) or the log does not report the wrong key", v, err)
	}
	plain := newStored(t, c, "plain")
	plain.awaitPut(n1, "refused", "default", 400, "wrong master key")
	plain.awaitGet(n1, "refused", 404, "")
	plain.putEachKind("plain")
	plain.read(n1)
	writeFile(t, file, first)

	// Grants.
	c.run("admin", "kms", "add", "finance", "--dir", c.dir)
	shared, finance := newUnderKey(c, "shared", "default"), newUnderKey(c, "finance", "finance")
	var ann admin.Key
	must(t, json.Unmarshal(c.run("admin", "user", "add", "ann", "--policy", "read-write", "--json", "--dir", c.dir), &ann))
	login, asAnn := *c, *finance
	login.AccessKey, login.SecretKey = ann.AccessKey, ann.Secret
	asAnn.c = &login
	asAnn.awaitPut(n1, "ann", "finance", 403, "")
	c.awaitAdmin("user set ann --kms-key finance", true, "kms keys")
	asAnn.awaitPut(n1, "ann", "finance", 200, "")

	// Rotation. The restart empties the cache.
	writeFile(t, file, first+second)
	c.awaitAdmin("kms status", true, "Next: objstore admin kms rotate")
	c.awaitAdmin("kms rotate", true, "may retire", "backups")
	c.stop()
	writeFile(t, file, second)
	c.start()
	shared.read(n1)
	finance.read(n1)

	// Revocation.
	c.awaitAdmin("kms remove finance", false, "--force")
	c.awaitAdmin("kms remove finance --force", true)
	finance.awaitUnreadable(n1, 400, "there is no master key")

	// The key is lost, and later found.
	third := strings.Repeat("e7", 32)
	must(t, os.Remove(file))
	shared.awaitUnreadable(n1, 503, "cannot read its key file")
	writeFile(t, file, third)
	c.awaitAdmin("kms remove default --force", true)
	c.awaitAdmin("kms add finance", true)
	newUnderKey(c, "afterwards", "default").read(n1)
	c.awaitAdmin("kms rotate", false, "key default of bucket shared", "keep the old keys")
	writeFile(t, file, second+"\n"+third)
	shared.awaitReadable(n1)
	finance.awaitReadable(n1)
	c.awaitAdmin("info", true, "HEALTHY")
	c.wantUndisclosed(first, second, third)
}

func TestVaultKeysSurviveRotationOutageAndRecovery(t *testing.T) {
	t.Parallel()
	v := startVault(t)
	c := startCluster(t, options{env: append(v.settings(), "OBJ_VERIFY_INTERVAL=0")})
	n1, n2, n3, n4 := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]

	// A mistyped name creates no key, even if the token may.
	v.setPolicy(`path "objstore/*" { capabilities = ["create", "update"] }`)
	c.awaitAdmin("kms add finance", false, "key not found")
	if _, err := v.call(http.MethodGet, "objstore/keys/finance", nil); !strings.Contains(fmt.Sprint(err), "404") {
		t.Errorf("reading the key from Vault: %v, want 404", err)
	}
	v.setPolicy("")
	v.write("objstore/keys/finance", nil)
	c.awaitAdmin("kms add finance", true)
	shared, finance, plain := newUnderKey(c, "shared", "default"), newUnderKey(c, "finance", "finance"), newStored(t, c, "plain")
	key, backup := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "backup")
	c.run("admin", "backup", "keygen", key)

	// A drive is rebuilt and a backup is taken while Vault is stopped.
	v.process.Kill()
	shared.awaitUnreadable(n1, 503, "cannot reach Vault")
	plain.awaitPut(n1, "refused", "default", 503, "cannot reach Vault")
	plain.putEachKind("plain")
	c.fence(t, "n4")
	n4.Data = []string{t.TempDir()}
	c.run("admin", "drive", "replace", fmt.Sprint(c.waitDrive(t, c.Nodes[3].Data[0], "fenced")), "--path", n4.Data[0], "--dir", c.dir)
	c.waitDrive(t, n4.Data[0], "active")
	c.waitRefilled(t, n4.Data[0], c.dir)
	must(t, c.allOK("shared", "large"))
	plain.read(n4)
	if out := c.run("admin", "backup", backup, "--key-file", key+".pub", "--dir", c.dir); !strings.Contains(string(out), "finance (vault:v1)") {
		t.Errorf("the backup does not name its keys:\n%s", out)
	}
	v.start()
	c.awaitAdmin("kms status", false, "Vault is sealed")
	v.unseal()

	// After a rotation, n2 reads for the first time, and without the old version.
	v.write("objstore/keys/default/rotate", nil)
	c.awaitAdmin("kms rotate", true, "1 with vault:v2", "may retire")
	v.write("objstore/keys/default/config", vaultArgs{"min_decryption_version": 2})
	shared.read(n2)

	// One key is revoked, and then the token.
	finance.read(n3)
	v.setPolicy(`path "objstore/decrypt/finance" { capabilities = ["deny"] }`)
	finance.awaitUnreadable(n3, 400, "may not use master key")
	shared.read(n3)
	c.awaitAdmin("kms status", false, "key finance on n1, n2, n3, n4")
	v.setPolicy("")
	revoked := v.token()
	v.write("auth/token/revoke", vaultArgs{"token": revoked})
	shared.awaitUnreadable(n4, 400, "token has expired")
	v.issueToken()
	finance.awaitReadable(n3)
	c.wantUndisclosed(revoked, v.token())

	// All metadata is lost. The backup needs the version from before the rotation.
	c.stop()
	nodes := []node{n1, n2, n3, n4}
	for _, n := range nodes {
		must(t, os.RemoveAll(filepath.Join(n.Data[0], "meta")))
	}
	waiting := []func(){c.recoverWait(n2), c.recoverWait(n3), c.recoverWait(n4)}
	c.wantRecover(n1, "", []string{"--backup", backup, "--key-file", key, "--yes"}, "Recovered.", "default (vault:v1), finance (vault:v1)")
	for _, finished := range waiting {
		finished()
	}
	for _, n := range nodes {
		c.serve(t, n, n.Data, "--existing")
	}
	finance.awaitReadable(n4)
	shared.awaitUnreadable(n2, 400, "revoked in Vault")
	v.write("objstore/keys/default/config", vaultArgs{"min_decryption_version": 1})
	shared.awaitReadable(n2)

	// Another key of the same name wraps nothing.
	v.write("objstore/keys/default/config", vaultArgs{"deletion_allowed": true})
	_, err := v.call(http.MethodDelete, "objstore/keys/default", nil)
	must(t, err)
	v.write("objstore/keys/default", nil)
	plain.awaitPut(n1, "refused", "default", 400, "wrong or revoked in Vault")
	plain.awaitGet(n1, "refused", 404, "")
	c.awaitAdmin("kms remove default --force", true)
	c.awaitAdmin("kms status", false, "key default of bucket shared")
}
