package e2e

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/e2e/internal/diagnosed"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testwait"
)

// awaitAdmin repeats an admin command until it has the outcome and prints all the texts.
func (c *cluster) awaitAdmin(command string, succeeds bool, texts ...string) {
	c.t.Helper()
	testwait.Await(c.t, fmt.Sprintf("admin %s to print %q", command, texts), func() error {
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
	testwait.Await(t, fmt.Sprintf("the answer %d %q", status, text), func() error {
		err := request()
		if a, _ := answered(err); (err == nil && status == http.StatusOK) || (a.status == status && strings.Contains(a.message, text)) {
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

// lineVersion names a line of a key file as the manual says.
func lineVersion(line string) string {
	return fmt.Sprintf("file:%.8x", sha256.Sum256([]byte(strings.TrimSpace(line))))
}

// awaitReady waits until the probes of all the nodes pass, or until all fail because of the master key.
func awaitReady(t *testing.T, ready bool, nodes ...node) {
	t.Helper()
	client := &http.Client{Timeout: patience.Limit}
	testwait.Await(t, fmt.Sprint("readiness to be ", ready), func() error {
		for _, n := range nodes {
			response, err := client.Get(n.S3 + "/-/ready")
			if err != nil {
				return err
			}
			body, _ := io.ReadAll(response.Body)
			response.Body.Close()
			if (ready && response.StatusCode != http.StatusOK) || (!ready && !bytes.Contains(body, []byte("cannot use the master key"))) {
				return fmt.Errorf("node %s: %s: %s", n.Name, response.Status, body)
			}
		}
		return nil
	})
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
	must.WriteFile(t, file, second)
	c.start()
	c.awaitAdmin("info", true, "DEGRADED: node n1 cannot use the master key", "lacks version")
	if v, err := c.metric("objstore_kms_key_unusable"); v != 1 || !strings.Contains(string(readLog(c.dir+"/n1/log")), "wrong master key") {
		t.Errorf("the metric (%v, %v) or the log does not report the wrong key", v, err)
	}
	plain := newStored(t, c, "plain")
	plain.awaitPut(n1, "refused", "default", 503, "wrong master key")
	awaitReady(t, true, n1) // no other node could do better
	plain.awaitGet(n1, "refused", 404, "")
	plain.putEachKind("plain")
	plain.read(n1)
	must.WriteFile(t, file, first)

	// Grants.
	c.run("admin", "kms", "add", "finance", "--dir", c.dir)
	shared, finance := newUnderKey(c, "shared", "default"), newUnderKey(c, "finance", "finance")
	var ann admin.Key
	must.Succeed(t, json.Unmarshal(c.run("admin", "user", "add", "ann", "--policy", "read-write", "--json", "--dir", c.dir), &ann))
	login, asAnn := *c, *finance
	login.AccessKey, login.SecretKey = ann.AccessKey, ann.Secret
	asAnn.c = &login
	asAnn.awaitPut(n1, "ann", "finance", 403, "")
	c.awaitAdmin("user set ann --kms-key finance", true, "kms keys")
	asAnn.awaitPut(n1, "ann", "finance", 200, "")

	// A new line in the wrong place rotates nothing.
	must.WriteFile(t, file, second+"\n"+first)
	c.awaitAdmin("kms rotate", false, "no new key was found", lineVersion(second)+" is the new line", "Keep every version")
	must.WriteFile(t, file, first+second)
	c.awaitAdmin("kms status", true, "Next: objstore admin kms rotate")

	// Revocation needs its own right, and does not hold up the rotation.
	policy := filepath.Join(t.TempDir(), "policy.json")
	allow := func(action string) {
		must.WriteFile(t, policy, `{"Statement":{"Effect":"Allow","Action":"`+action+`","Resource":"*"}}`)
		c.run("admin", "policy", "put", "keys", policy, "--dir", c.dir)
	}
	allow("admin:DeleteKey")
	c.awaitAdmin("user set ann --policy keys", true)
	c.awaitAdmin("info", true, "no longer removes master keys", "policy keys", "user ann")
	asKeeper, err := admin.NewClient([]string{n1.Admin}, ann.AccessKey, ann.Secret, c.Region)
	must.Succeed(t, err)
	if err := asKeeper.RemoveMasterKey(t.Context(), "finance", true); admin.ErrorKind(err) != "permission_denied" {
		t.Fatalf("removing a master key with admin:DeleteKey: %v", err)
	}
	allow("admin:DeleteMasterKeys")
	c.awaitAdmin("kms remove finance", false, "searched in time: finance;", "--force")
	must.Succeed(t, asKeeper.RemoveMasterKey(t.Context(), "finance", true))
	c.awaitAdmin("kms rotate", true, "and no others:\n  "+lineVersion(first)+"\n", "backups")
	c.stop()
	must.WriteFile(t, file, second)
	c.start()
	shared.read(n1)
	finance.awaitUnreadable(n1, 400, "there is no master key")
	c.awaitAdmin("kms add finance", true)
	finance.awaitReadable(n1)
	c.awaitAdmin("kms remove finance --force", true)

	// The key is lost, and later found.
	third := strings.Repeat("e7", 32)
	must.Succeed(t, os.Remove(file))
	shared.awaitUnreadable(n1, 503, "cannot read its key file")
	must.WriteFile(t, file, third)
	c.awaitAdmin("kms remove default --force", true)
	c.awaitAdmin("kms add finance", true)
	newUnderKey(c, "afterwards", "default").read(n1)
	c.awaitAdmin("kms rotate", false, "key default of bucket shared", "keep the old keys")
	shared.awaitUnreadable(n1, 400, "lacks version")
	must.WriteFile(t, file, second+"\n"+third)
	shared.awaitReadable(n1)
	finance.awaitReadable(n1)
	c.awaitAdmin("info", true, "HEALTHY")
	c.wantUndisclosed(first, second, third)
}

func TestVaultKeysSurviveRotationOutageAndRecovery(t *testing.T) {
	t.Parallel()
	v := startVault(t)
	c := startCluster(t, options{env: append(v.settings(), "OBJ_VERIFY_INTERVAL=0")})
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	n3 := c.Nodes[2]
	n4 := c.Nodes[3]

	// A mistyped name creates no key, even if the token may.
	v.setPolicy(`path "objstore/*" { capabilities = ["create", "update"] }`)
	c.awaitAdmin("kms add finance", false, "key not found")
	if _, err := v.call(http.MethodGet, "objstore/keys/finance", nil); !strings.Contains(fmt.Sprint(err), "404") {
		t.Errorf("reading the key from Vault: %v, want 404", err)
	}
	v.setPolicy("")
	v.write("objstore/keys/finance", nil)
	c.awaitAdmin("kms add finance", true)
	shared := newUnderKey(c, "shared", "default")
	finance := newUnderKey(c, "finance", "finance")
	plain := newStored(t, c, "plain")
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
	must.Succeed(t, c.allOK("shared", "large"))
	plain.read(n4)
	if out := c.run("admin", "backup", backup, "--key-file", key+".pub", "--dir", c.dir); !strings.Contains(string(out), "finance (vault:v1)") {
		t.Errorf("the backup does not name its keys:\n%s", out)
	}
	v.start()
	c.awaitAdmin("kms status", false, "Vault is sealed")
	v.unseal()

	// After a rotation, n2 reads for the first time, and without the old version.
	v.write("objstore/keys/default/rotate", nil)
	c.awaitAdmin("kms rotate", true, "1 with vault:v2", "and no others:\n  key default, below vault:v2:", "min_decryption_version=2\nEarlier")
	c.awaitAdmin("kms rotate", true, "an earlier run", "key default, below vault:v2")
	v.write("objstore/keys/default/config", vaultArgs{"min_decryption_version": 2})
	shared.read(n2)
	c.awaitAdmin("kms rotate", false, "no new key was found", "in Vault first", "Keep every version")

	// One key is revoked, and then the token.
	finance.read(n3)
	v.setPolicy(`path "objstore/decrypt/finance" { capabilities = ["deny"] }`)
	finance.awaitUnreadable(n3, 400, "may not use master key")
	shared.read(n3)
	c.awaitAdmin("kms status", false, "key finance on n1, n2, n3, n4")
	v.setPolicy("")
	revoked := v.token()
	v.write("auth/token/revoke", vaultArgs{"token": revoked})
	shared.awaitUnreadable(n4, 503, "token has expired")
	c.awaitAdmin("info", true, "cannot use the master key")
	awaitReady(t, true, n1, n2, n3, n4)
	v.issueToken()
	finance.awaitReadable(n3)
	c.wantUndisclosed(revoked, v.token())

	// All metadata is lost. The backup needs the version from before the rotation.
	c.stop()
	nodes := []node{n1, n2, n3, n4}
	for _, n := range nodes {
		must.Succeed(t, os.RemoveAll(filepath.Join(n.Data[0], "meta")))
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
	c.awaitAdmin("recovery report", false, "key default of bucket shared", "without key      1 ", "encrypted objects cannot be read")
	v.write("objstore/keys/default/config", vaultArgs{"min_decryption_version": 1})
	shared.awaitReadable(n2)
	c.awaitAdmin("recovery report", true)

	// Another key of the same name wraps nothing.
	v.recreate("default")
	plain.awaitPut(n1, "refused", "default", 400, "wrong or revoked in Vault")
	plain.awaitGet(n1, "refused", 404, "")
	c.awaitAdmin("kms remove default --force", true)
	c.awaitAdmin("kms status", false, "key default of bucket shared")
}

func TestANodeWithItsOwnKeyProblemLeavesTheLoadBalancer(t *testing.T) {
	t.Parallel()
	v := startVault(t)
	c := startCluster(t, options{nodes: 3, env: v.settings()})
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	n3 := c.Nodes[2]
	shared := newUnderKey(c, "shared", "default")

	// Without its settings.
	c.kill("n3")
	c.env = nil
	stop := c.serve(t, n3, n3.Data, "--existing")
	awaitReady(t, false, n3)
	shared.awaitUnreadable(n3, 503, "has no master key")
	shared.awaitPut(n3, "refused", "default", 503, "has no master key")
	awaitReady(t, true, n1, n2)
	stop()

	// With a token of its own, which has the wrong policy, then expires, and then is renewed.
	token := filepath.Join(t.TempDir(), "token")
	v.writeToken(token, vaultArgs{"policies": []string{"default"}})
	c.env = append(v.settings(), "OBJ_KMS_VAULT_TOKEN_FILE="+token)
	c.serve(t, n3, n3.Data, "--existing")
	awaitReady(t, false, n3)
	shared.awaitUnreadable(n3, 503, "may not use master key")
	v.writeToken(token, vaultArgs{"policies": []string{"nodes"}, "ttl": "1s"})
	shared.awaitUnreadable(n3, 503, "token has expired")
	awaitReady(t, false, n3)
	v.writeToken(token, vaultArgs{"policies": []string{"nodes"}})
	awaitReady(t, true, n1, n2, n3)
	shared.awaitReadable(n3)

	// Revoking the key for all nodes is nobody's fault.
	v.setPolicy(`path "objstore/decrypt/default" { capabilities = ["deny"] }`)
	for _, n := range c.Nodes {
		shared.awaitUnreadable(n, 400, "may not use master key")
	}
	awaitReady(t, true, n1, n2, n3)
}

// With one node, no other can show that the key still works.
func TestOnlyVaultsRefusalOfTheKeyIsFinal(t *testing.T) {
	t.Parallel()
	v := startVault(t)
	c := startCluster(t, options{nodes: 1, env: v.settings()})
	n1, shared := c.Nodes[0], newUnderKey(c, "shared", "default")

	// Vault answers a token for another address as OpenBao answers an expired one.
	v.write("auth/token/roles/elsewhere", vaultArgs{"token_bound_cidrs": "192.0.2.0/24"})
	must.WriteFile(t, v.dir+"/token", v.write("auth/token/create/elsewhere", vaultArgs{"policies": []string{"nodes"}}).Auth.Token)
	shared.awaitUnreadable(n1, 503, "token has expired or is invalid")
	v.issueToken()

	v.setPolicy(`path "objstore/decrypt/default" { capabilities = ["deny"] }`)
	shared.awaitUnreadable(n1, 400, "may not use master key")
	v.setPolicy("")
	shared.awaitReadable(n1)

	v.write("sys/remount", vaultArgs{"from": "objstore", "to": "moved"})
	shared.awaitUnreadable(n1, 503, "no transit engine")
}

func TestADepartedTenantHoldsUpNoRotation(t *testing.T) {
	t.Parallel()
	v := startVault(t)
	c := startCluster(t, options{nodes: 1, env: v.settings()})
	n1 := c.Nodes[0]
	v.write("objstore/keys/large", vaultArgs{"type": "rsa-4096"})
	c.awaitAdmin("kms add large", false, "RSA", "aes256-gcm96")
	v.write("objstore/keys/fin", nil)
	c.awaitAdmin("kms add fin", true)
	c.awaitAdmin("kms rotate", false, "no new key was found", "in Vault")
	shared := newUnderKey(c, "shared", "default")
	shared.awaitPut(n1, "tenant", "fin", 200, "")

	// The key's old version is retired before the rotation.
	v.write("objstore/keys/fin/rotate", nil)
	v.write("objstore/keys/fin/config", vaultArgs{"min_decryption_version": 2})
	shared.awaitGet(n1, "tenant", 400, "revoked in Vault")
	c.awaitAdmin("info", true, "DEGRADED: master key fin is unusable")
	awaitReady(t, true, n1)
	v.write("objstore/keys/fin/config", vaultArgs{"min_decryption_version": 1})
	c.awaitAdmin("kms rotate", true, "key fin, below vault:v2")
	c.awaitAdmin("info", true, "HEALTHY")

	// The tenant leaves, and its key is destroyed.
	c.awaitAdmin("kms remove fin", false, "shared")
	_, err := c.sdk(n1, 1).DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &shared.bucket, Key: new("tenant")})
	must.Succeed(t, err)
	c.awaitAdmin("kms remove fin", true)
	v.recreate("fin")
	v.write("objstore/keys/default/rotate", nil)
	c.awaitAdmin("kms rotate", true, "key default, below vault:v2")
	c.awaitAdmin("kms add fin", true)
	c.awaitAdmin("kms status", true, "key fin of bucket shared", "nothing uses it")

	// The same, but an object stays.
	left := newUnderKey(c, "left", "fin")
	v.recreate("fin")
	c.awaitAdmin("kms remove fin --force", true)
	c.awaitAdmin("kms add fin", true)
	c.awaitAdmin("kms status", false, "objstore admin kms abandon fin --bucket left")
	c.awaitAdmin("kms abandon fin --bucket left", false, "--force")
	c.awaitAdmin("kms abandon fin --bucket left --force", true)
	v.write("objstore/keys/fin/rotate", nil)
	c.awaitAdmin("kms rotate", true, "1 given up with vault:v1", "key fin, below vault:v2")
	c.awaitAdmin("kms status", true)
	left.awaitUnreadable(n1, 400, "revoked in Vault")
	shared.awaitGet(n1, "large", 200, "")
}
