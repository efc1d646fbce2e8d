package membership

import (
	"path/filepath"
	"strings"
	"testing"

	"objstore/node/internal/storage/folder"
)

func TestTheAdviceToEmptyTheFoldersNamesTheRootKey(t *testing.T) {
	id := &Identity{dirs: []string{t.TempDir(), t.TempDir()}}
	if err := id.removedError(); strings.Contains(err.Error(), folder.RootCredentialFile) {
		t.Errorf("without the file: %v", err)
	}
	if err := folder.WriteState(id.dirs[1], folder.RootCredentialFile, folder.RootCredential{}); err != nil {
		t.Fatal(err)
	}
	if err := id.removedError(); !strings.Contains(err.Error(), "first copy "+filepath.Join(id.dirs[1], folder.RootCredentialFile)) {
		t.Errorf("with the file: %v", err)
	}
}
