package drives

import (
	"os"
	"strings"
	"testing"

	"objstore/cluster"
)

func TestAFullFolderIsNotWritable(t *testing.T) {
	const temporary = cluster.IdentityFile + ".tmp"
	r := newRig(t)
	r.start()
	r.must(os.Symlink("/dev/full", r.path(temporary)))
	if err := r.CheckWritable(t.Context()); err == nil || !strings.Contains(err.Error(), r.folder.Dir+" is full") {
		t.Errorf("got %v", err)
	}
	if err := r.CheckWritable(t.Context()); err != nil || r.exists(temporary) {
		t.Errorf("with space: got %v, or a file is left", err)
	}
}
