package testcluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// scriptNode starts a node whose binary is a shell script.
func scriptNode(t *testing.T, script string) *Cluster {
	dir := t.TempDir()
	n := &Node{Name: "n1", Prefix: []string{"sh"}, Binary: filepath.Join(dir, "script"), Dirs: []string{filepath.Join(dir, "n1")}}
	if err := errors.Join(os.WriteFile(n.Binary, []byte(script), 0o600), n.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Kill)
	return &Cluster{Nodes: []*Node{n}}
}

func TestAWaitEndsWithTheOutputOfANodeThatExits(t *testing.T) {
	c := scriptNode(t, "echo no drive; exit 2")
	never := func() error { return errors.New("not yet") }
	if err := c.Await(t.Context(), "ever", never); err == nil || !strings.Contains(err.Error(), "no drive") {
		t.Errorf("got %v, want the node's output", err)
	}
	c.Nodes[0].Kill()
	if err := c.Await(t.Context(), "nothing", func() error { return nil }); err != nil {
		t.Errorf("a node that was killed on purpose fails a wait: %v", err)
	}
}

func TestStopReportsADataRaceAndAFailedExit(t *testing.T) {
	c := scriptNode(t, "echo 'WARNING: DATA RACE'; exit 66")
	<-c.Nodes[0].Process.Exited()
	err := c.Stop()
	for _, want := range []string{"stop n1: the process ended with exit status 66", "n1.log:\nWARNING: DATA RACE"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
