package compat

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster/pki"
	"objstore/internal/backup"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/metadata"
)

// Files in an archive, beside the data folders.
const (
	manifestFile    = "manifest.json"
	level2File      = "level2.json"
	level3File      = "level3.json"
	level4File      = "level4.json"
	level5File      = "level5.json"
	lastBackupFile  = "last-backup.json"
	clusterKeysFile = "cluster-keys.json"
	nodeKeyFile     = "node.key"
	kmsFile         = "kms.json"
	masterKeyFile   = "master.key"
	backupFile      = "frozen.backup"
	backupKeyFile   = "backup.key"
)

func archivePath(v version, name string) string { return fmt.Sprintf("testdata/%s-%s.tar.gz", v, name) }

// unpack returns a stopped cluster on a copy of frozen folders.
func unpack(t *testing.T, v version, name string) (c *testCluster, m manifest) {
	c = newCluster(t)
	testcluster.MustRun(t, exec.Command("tar", "--no-same-owner", "-xzf", archivePath(v, name), "-C", c.dir))
	c.load(manifestFile, &m)
	return c, m
}

// load reads a JSON file of the archive.
func (c *testCluster) load(file string, value any) {
	data, err := os.ReadFile(filepath.Join(c.dir, file))
	must.Succeed(c.t, err)
	must.Succeed(c.t, json.Unmarshal(data, value))
}

// renewCertificates signs the frozen certificates again with today's dates, under a new CA key, so that the folders never
// expire. Group 0 keeps the original CA, so no new node can join this cluster.
//
// After a key rotation the nodes have their CA's key, and a recovery compares their CAs. Such a cluster keeps its CA.
func (c *testCluster) renewCertificates() {
	caKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must.Succeed(c.t, err)
	renewed := func(der []byte) *x509.Certificate {
		cert, err := x509.ParseCertificate(der)
		must.Succeed(c.t, err)
		cert.NotBefore, cert.NotAfter = time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
		return cert
	}
	for _, n := range c.nodes {
		creds, err := pki.OpenCredentials(n.Dirs[0], c.nodeKey())
		must.Succeed(c.t, err)
		keys := creds.Keyring()
		g := &keys.Current
		if g.CAKey != nil {
			der, err := pki.Unseal(g.SealKey, creds.Cluster, g.CAKey)
			must.Succeed(c.t, err)
			ca, err := pki.ParseCA(creds.Cluster, g.CACert, der)
			must.Succeed(c.t, err)
			g.Cert, g.Key, err = ca.NewNodeKey(creds.Node, time.Now())
			must.Succeed(c.t, err)
		} else {
			ca, leaf := renewed(g.CACert), renewed(g.Cert)
			ca.PublicKey = caKey.Public()
			g.CACert, err = x509.CreateCertificate(rand.Reader, ca, ca, ca.PublicKey, caKey)
			must.Succeed(c.t, err)
			g.Cert, err = x509.CreateCertificate(rand.Reader, leaf, ca, leaf.PublicKey, caKey)
			must.Succeed(c.t, err)
		}
		must.Succeed(c.t, creds.UpdateKeyring(func(pki.Keyring) (pki.Keyring, error) { return keys, nil }))
		must.Succeed(c.t, creds.Write(n.Dirs[0]))
	}
}

// restoreBackup starts an unpacked cluster from its backup. The nodes lose their metadata and their credentials first, so all
// but the shards comes from the backup.
func (c *testCluster) restoreBackup() {
	creds, err := pki.OpenCredentials(c.nodes[0].Dirs[0], c.nodeKey())
	must.Succeed(c.t, err)
	origin := backup.Origin{CACert: creds.CACert}
	for _, n := range c.nodes {
		must.Succeed(c.t, os.RemoveAll(filepath.Join(n.Dirs[0], "meta")))
		must.Succeed(c.t, os.Remove(filepath.Join(n.Dirs[0], "node.json")))
	}
	c.recover(c.nodes, []string{"--backup", filepath.Join(c.dir, backupFile), "--key-file", filepath.Join(c.dir, backupKeyFile),
		"--ca-fingerprint", origin.Fingerprint()})
	c.restart(current, c.nodes...)
}

func TestStoppedFoldersOfRelease01Open(t *testing.T) { openUsed(t, "stopped") }
func TestKilledFoldersOfRelease01Open(t *testing.T)  { openUsed(t, "killed") }

func openUsed(t *testing.T, name string) {
	c, m := unpack(t, release01, name)
	c.renewCertificates()
	n1, n4 := c.nodes[0], c.nodes[3]
	c.open(release01, c.nodes...)
	c.awaitInfo("the release's lost shards", func(_ *node, info admin.Info) bool { return info.Repair.Lost > 0 })
	c.awaitHealthy()
	c.verifyShards(m) // Nothing has been read yet, so only the release's repair queue can have given n4 its shards.
	m.verify(t, n1)

	for bucket := range m {
		m.writer(t, n4, bucket).finishUploads()
	}
	c.awaitHealthy()
	c.verifyShards(m)

	w := m.writer(t, n4, bucketName(0))
	w.copy("old/multipart", "old/inline")
	w.delete("old/multipart")
	m.writer(t, n4, bucketName(1)).put("lost", fileSize)
	m.writer(t, n4, "deleted").writeAll("new/")
	m.deleteBucket(t, n4, "empty")
	c.compareReplicas()

	c.stop(syscall.SIGKILL, c.nodes...)
	c.checkPebbleFormat()
	c.restart(current, c.nodes[1:]...) // without n1, so that reads also decode parity
	m.verify(t, n4)
}

func TestFoldersOfRelease01KilledSoonAfterFormationOpen(t *testing.T) {
	c, m := unpack(t, release01, "killed-early")
	c.renewCertificates()
	c.open(release01, c.nodes...)
	c.awaitInfo("the release's fence", func(_ *node, info admin.Info) bool {
		return len(info.Drives) == nodeCount && info.Drives[3].State == "fenced"
	})
	m.writer(t, c.nodes[0], bucketName(0)).writeBasic("new/")
	m.verify(t, c.nodes[1])
}

// Four commands are replayed only by internal/test/applylog. The release had already flushed init, add_drive and form in both
// archives, and it never proposes set_setting.
func TestKilledFoldersOfRelease01HaveEntriesToReplay(t *testing.T) {
	kinds := map[string]int{}
	for _, name := range []string{"killed", "killed-early"} {
		c, _ := unpack(t, release01, name)
		for _, n := range c.nodes {
			n.unappliedEntries(t, kinds)
		}
	}
	want := []string{"no-op", "membership change", "hash check", "hash verification", "add_node", "update_node",
		"drive_state", "set_replicas", "create_bucket", "bucket_state", "remove_bucket", "add_token"}
	for op := metadata.OpCreateSpan; op <= metadata.OpAbandon; op++ {
		want = append(want, fmt.Sprintf("op %d", op))
	}
	for _, kind := range want {
		if kinds[kind] == 0 {
			t.Errorf("no node has %q to replay", kind)
		}
	}
	t.Log(kinds)
}
