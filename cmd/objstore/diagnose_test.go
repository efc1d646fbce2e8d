package main

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDiagnoseRefusesABadFileBeforeItCollects(t *testing.T) {
	_, cluster := adminServer(t, nil)
	dir := t.TempDir()
	existing, link := filepath.Join(dir, "existing"), filepath.Join(dir, "link")
	writeFile(t, existing, "mine")
	if err := os.Symlink(filepath.Join(dir, "target"), link); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{existing: "exists", link: "exists", "-": "standard output",
		filepath.Join(dir, "absent", "a.tar.gz"): "no such file", filepath.Join(existing, "a.tar.gz"): "not a directory"} {
		if code, _, errs := run(t, nil, "admin", "diagnose", file, "--dir", cluster); code != exitUsage || !strings.Contains(errs, want) || strings.Contains(errs, "Reading") {
			t.Errorf("%s: status %d: %s", file, code, errs)
		}
	}
	if kept, err := os.ReadFile(existing); err != nil || string(kept) != `"mine"` {
		t.Errorf("the existing file holds %q: %v", kept, err)
	}
}

func TestTheRDMACheckRefusesBadFlagsAndNeverPassesWithoutANode(t *testing.T) {
	endpoint, _ := adminServer(t, nil)
	for flags, want := range map[string]string{
		"--adapter mlx5_0":               "needs --rdma-check",
		"--rdma-check --check-size 4KiB": "256KiB",
		"--rdma-check --check-gets 0":    "check-gets",
		"--rdma-check --transport ud":    "transport",
	} {
		args := append([]string{"admin", "diagnose", t.TempDir(), "--endpoint", endpoint}, strings.Fields(flags)...)
		if code, _, errs := run(t, nil, args...); code != exitUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: status %d: %s", flags, code, errs)
		}
	}
	code, out, errs := run(t, nil, "admin", "diagnose", t.TempDir(), "--endpoint", endpoint, "--rdma-check")
	if code != exitOnlyLocal || !strings.Contains(out, "0 passed, 0 failed, 1 could not run") {
		t.Errorf("status %d: %s%s", code, out, errs)
	}
}

func TestDiagnoseDescribesThisMachineWithoutCredentialsOrValidSettings(t *testing.T) {
	endpoint, _ := adminServer(t, nil)
	dir := t.TempDir()
	code, out, errs := run(t, []string{"OBJ_S3_RDMA_DC_KEY=mistyped-secret"}, "admin", "diagnose", dir, "--endpoint", endpoint)
	path := strings.TrimSpace(out)
	if code != exitOnlyLocal || filepath.Dir(path) != dir || !strings.Contains(errs, "AWS_ACCESS_KEY_ID") || !strings.Contains(errs, "objstore config") {
		t.Fatalf("status %d: %s%s", code, out, errs)
	}
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	unzip, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	archive, err := io.ReadAll(unzip)
	if err != nil || !bytes.Contains(archive, []byte("this-machine/node.json")) || bytes.Contains(archive, []byte("mistyped-secret")) {
		t.Errorf("%v: %s", err, archive)
	}
}
