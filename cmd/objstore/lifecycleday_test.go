package main

import (
	"os"
	"strings"
	"testing"
)

func TestServerRefusesAShortLifecycleDay(t *testing.T) {
	dir := t.TempDir()
	code, _, errs := run(t, []string{"OBJ_LIFECYCLE_DAY=10s"}, "server", "--existing", "--s3", "127.0.0.1:9000", "--admin", "127.0.0.1:9001",
		"--internode", "127.0.0.1:9002", "--gossip", "127.0.0.1:7946", dir)
	if files, err := os.ReadDir(dir); code != 2 || !strings.Contains(errs, "only objstore dev accepts it") || err != nil || len(files) > 0 {
		t.Errorf("exit status %d, %d files, %v: %s", code, len(files), err, errs)
	}
}
