package kms

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestASecretIsOneLineOutsideTheDataFolders(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	for text, want := range map[string]string{"\ufeffhidden\r\n": "<nil>", "\n": "only line", "id\nhidden": "only line"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		read, err := SecretReader("SETTING", path, nil)
		if got, _ := read(); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "hidden") || (err == nil) != (got == "hidden") {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
		if _, err := SecretReader("SETTING", path, []string{dir}); !strings.Contains(fmt.Sprint(err), "off the data drives") {
			t.Errorf("in a data folder: %v", err)
		}
	}
}
