package devcluster

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestNodesDoNotInheritTheNotificationSocket(t *testing.T) {
	dir := t.TempDir()
	cfg := config(t, dir, "NOTIFY_SOCKET="+dir+"/notify", "INHERITED=yes")
	cfg.Nodes = 1
	up(t, cfg)
	environ, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", state(t, dir).Nodes[0].PID))
	if err != nil {
		t.Fatal(err)
	}
	variables := strings.Split(string(environ), "\x00")
	if !slices.Contains(variables, "INHERITED=yes") {
		t.Error("the node did not inherit the environment")
	}
	if slices.Contains(variables, "NOTIFY_SOCKET="+dir+"/notify") {
		t.Error("the node inherited NOTIFY_SOCKET")
	}
}
