package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/backup"
	"objstore/internal/ident"
)

// emptyBackup returns the backup of a new cluster without rows.
func emptyBackup(t *testing.T, to *backup.PublicKey) string {
	t.Helper()
	return backupOf(t, ident.New(), to, 0)
}

// backupOf returns a cluster's backup with one row of the given size, or with none.
func backupOf(t *testing.T, cluster ident.ID, to *backup.PublicKey, rowBytes int) string {
	t.Helper()
	ca, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, ca.Public(), ca)
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	header := backup.Header{Origin: backup.Origin{Cluster: cluster, CACert: cert}, Format: 1, Groups: []ident.Group{0}}
	w, err := backup.NewWriter(&file, header, backup.Keys{}, to, ca)
	if err == nil {
		err = w.BeginGroup(backup.Snapshot{})
	}
	if err == nil && rowBytes > 0 {
		err = w.Row([]byte("key"), make([]byte, rowBytes))
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return file.String()
}

func TestKeepDeletesOnlyItsOwnOldBackupsAndOnlyAfterASuccess(t *testing.T) {
	t.Chdir(t.TempDir())
	run(t, nil, "admin", "backup", "keygen", "key")
	_, public, err := backup.ReadKeyFile("key.pub")
	if err != nil {
		t.Fatal(err)
	}
	own := emptyBackup(t, public)
	var missing atomic.Int64 // bytes at the end
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(own[:len(own)-int(missing.Load())]))
	}))
	defer s.Close()
	const oldest, older, abandoned = "b/objstore-20010101T000000Z.backup", "b/objstore-20020101T000000Z.backup", "b/.objstore-1.partial"
	files := map[string]string{
		oldest:                               own,
		older:                                own,
		abandoned:                            "killed",
		"b/.objstore-2.partial":              "being written",
		"b/monday.backup":                    own,
		"b/objstore-2000.backup":             own,
		"b/objstore-20030101T000000Z.backup": emptyBackup(t, public),
		"b/objstore-20040101T000000Z.backup": "no backup",
		"b/objstore-29990101T000000Z.backup": own,
	}
	writeTree(t, files)
	if err := os.Chtimes(abandoned, time.Time{}, time.Now().Add(-2*abandonedAfter)); err != nil {
		t.Fatal(err)
	}
	take := func(wantCode int, flags string, wantGone ...string) (saved string) {
		t.Helper()
		environ := []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=s", "OBJSTORE_ADMIN_ENDPOINT=" + s.URL}
		before, _ := filepath.Glob("b/*")
		code, out, errs := run(t, environ, strings.Fields("admin backup --json --key-file key.pub "+flags)...)
		want := slices.DeleteFunc(before, func(name string) bool { return slices.Contains(wantGone, name) })
		var result backupResult
		if json.Unmarshal([]byte(out), &result) == nil {
			want = append(want, result.File)
		}
		slices.Sort(want)
		if after, _ := filepath.Glob("b/*"); code != wantCode || !slices.Equal(after, want) {
			t.Fatalf("%s: status %d, want %d: %s\nhave %q\nwant %q", flags, code, wantCode, errs, after, want)
		}
		return result.File
	}
	missing.Store(1)
	take(exitFailed, "b --keep 1")
	missing.Store(0)
	take(exitUsage, "b --keep 0")
	take(exitUsage, "b/unmounted --keep 1")
	saved := take(exitOK, "b")
	next := take(exitOK, "b/ --keep 3", oldest, abandoned)
	take(exitOK, "b --keep 1", older, saved, next)
}
