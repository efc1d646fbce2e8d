package compat

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"objstore/admin"
	"objstore/internal/backup"
	"objstore/internal/test/must"
)

// importCommand returns the arguments that import an unpacked cluster's backup.
func (c *testCluster) importCommand() []string {
	file := filepath.Join(c.dir, backupFile)
	data, err := os.ReadFile(file)
	must.Succeed(c.t, err)
	header, err := backup.ReadHeader(bytes.NewReader(data))
	must.Succeed(c.t, err)
	return []string{"backup", "import-identities", file, "--key-file", filepath.Join(c.dir, backupKeyFile),
		"--ca-fingerprint", header.Fingerprint()}
}

// startAlone starts a new cluster of one node.
func startAlone(t *testing.T, v version) (*testCluster, *node) {
	c := newCluster(t)
	c.start(c.nodes[0], v)
	c.awaitReady()
	return c, c.nodes[0]
}

// portable leaves out root, IDs, times of creation, and the records of an import.
func portable(all admin.Identities) admin.Identities {
	isRecord := func(name string) bool {
		return strings.HasPrefix(name, "from-backup-") || strings.HasPrefix(name, "from-minio-") || name == "disabled-by-migrate"
	}
	all.Policies = slices.DeleteFunc(all.Policies, func(p admin.Policy) bool { return isRecord(p.Name) })
	all.Keys = slices.DeleteFunc(all.Keys, func(k admin.Key) bool { return k.User == "root" })
	for i := range all.Keys {
		all.Keys[i].Created = time.Time{}
	}
	for i := range all.Users {
		u := &all.Users[i]
		u.ID, u.Created = "", time.Time{}
		u.Policies = slices.DeleteFunc(u.Policies, isRecord)
	}
	for i, g := range all.Groups {
		all.Groups[i].Policies = slices.DeleteFunc(g.Policies, isRecord)
	}
	return all
}

// Release 0.1 has neither backups nor users.
func TestIdentitiesAreImportedFromTheBackupsOfReleases(t *testing.T) {
	for _, archive := range []struct {
		version        version
		name, features string
	}{
		{release02, "moving", level2File},
		{release03, "encrypted", level3File},
		{release04, "sealed", level4File},
		{release05, "racks", level5File},
		{release06, "racks", level5File},
	} {
		t.Run(string(archive.version), func(t *testing.T) {
			var frozen struct {
				Identities admin.Identities
				Keys       map[string]admin.Key
				Token      string
			}
			from, _ := unpack(t, archive.version, archive.name)
			from.load(archive.features, &frozen)
			command := from.importCommand()
			c, n := startAlone(t, current)
			if archive.version == release03 {
				n.expectFailure(t, "skipped: master key", command...)
				c.stop(syscall.SIGTERM, n)
				c.setenv("OBJ_KMS_KEY_FILE=" + filepath.Join(from.dir, "master.key"))
				c.restart(current, n)
				c.poll("the master key", func() error { return n.admin.AddMasterKey(t.Context(), namedKey) })
			}
			if archive.name == "racks" {
				n.expectFailure(t, "its policy had a Deny for rule-author", command...)
				command = append(command, "--accept-bucket", "replicated")
			}
			before := storedIdentities(t, n)
			n.expectOutput(t, "Would import", append(command, "--dry-run")...)
			wantJSON(t, "the identities after a dry run", storedIdentities(t, n), before)
			out := n.expectOutput(t, "warning: revocations after", command...)
			t.Log(out)
			out += n.expectOutput(t, `"changes": 0`, append(command, "--json")...)
			wantJSON(t, "the identities", portable(storedIdentities(t, n)), portable(frozen.Identities))

			if archive.version == release04 {
				frozen.Keys = map[string]admin.Key{owner: {AccessKey: ownerKey, Secret: ownerSecret}}
				_, err := assumeRole(t, n, frozen.Token)
				must.Succeed(t, err)
			}
			for who, key := range frozen.Keys {
				_, err := sts.New(sts.Options{BaseEndpoint: new(n.S3()), Region: region,
					Credentials: credentials.NewStaticCredentialsProvider(key.AccessKey, key.Secret, "")}).GetCallerIdentity(t.Context(), nil)
				if works := who == "ann" || who == owner; works != (err == nil) {
					t.Errorf("the key %q must work: %t; got %v", who, works, err)
				}
				if strings.Contains(out+n.Process.Output(), key.Secret) {
					t.Errorf("the secret of %q was printed", who)
				}
			}
		})
	}
}

func TestAnImportRefusesABackupThatItCannotTrust(t *testing.T) {
	from, _, _ := unpackSealed(t)
	other, _ := unpack(t, release02, "moving")
	_, n := startAlone(t, current)
	before := storedIdentities(t, n)
	const file, key, fingerprint = 2, 4, 6
	with := func(i int, value string) []string { return slices.Replace(from.importCommand(), i, i+1, value) }
	good, foreign := from.importCommand(), other.importCommand()
	n.expectFailure(t, "--ca-fingerprint is required", good[:key+1]...)
	n.expectFailure(t, "not signed by the CA", with(fingerprint, foreign[fingerprint])...)
	n.expectFailure(t, "encrypted with another key", with(key, foreign[key])...)
	n.expectFailure(t, "public", with(key, good[key]+".pub")...)
	n.expectFailure(t, "not an objstore backup", with(file, good[key])...)
	info, err := os.Stat(good[file])
	must.Succeed(t, err)
	must.Succeed(t, os.Truncate(good[file], info.Size()-1))
	n.expectFailure(t, "the backup is incomplete", good...)
	wantJSON(t, "the identities", storedIdentities(t, n), before)
}
