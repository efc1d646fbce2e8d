package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/fabric"
)

func TestClusterTakesHostsSizesAndKeyFilesAsTyped(t *testing.T) {
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("\xff\xfe"+strings.Repeat("a\x00", 64)+"\r\x00\n\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := fabric.ReadKey(key); err != nil || string(got) != strings.Repeat("\xaa", 32) {
		t.Errorf("a UTF-16 key file: got %x, %v", got, err)
	}
	for args, want := range map[string]string{
		"--pool 1.5GiB http://127.0.0.1:1/, 127.0.0.1:1": "host 127.0.0.1:1 is", // the same host twice
		"127.0.0.1:1/x":       "it has a path",
		"--active --chunk 1M": "try 1MiB",
	} {
		status, _, errs := run(t, t.Context(), true, append([]string{"cluster", "--key-file", key}, strings.Fields(args)...)...)
		if status != StatusUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: status %d, %q; want %q", args, status, errs, want)
		}
	}
}
