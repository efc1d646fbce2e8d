package main

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/test/testport"
)

// A first start fixes the cluster's size for good, so it must not create a cluster and then fail on its input.
func TestARefusedFirstStartCreatesNoCluster(t *testing.T) {
	plain, secure := httptest.NewServer(nil), httptest.NewTLSServer(nil)
	t.Cleanup(plain.Close)
	t.Cleanup(secure.Close)
	udp, err := net.ListenPacket("udp", testport.Reserve(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { udp.Close() })
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(pki.Token{}.Text()), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		env, args []string
		want      string
	}{
		"too many nodes":        {args: []string{"--bootstrap-expect", "256"}, want: "from 1 to 255"},
		"gossip TCP port taken": {args: []string{"--gossip", plain.Listener.Addr().String()}, want: "--gossip: listen tcp"},
		"gossip UDP port taken": {args: []string{"--gossip", udp.LocalAddr().String()}, want: "--gossip: listen udp"},
		"no such adapter":       {env: []string{"OBJ_S3_RDMA_DEVICES=absent0"}, want: "OBJ_S3_RDMA_DEVICES: "},
		"join to an HTTP port":  {args: []string{"--join", plain.URL, "--token-file", token}, want: "use the member's internode port"},
		"join to an HTTPS port": {args: []string{"--join", secure.URL, "--token-file", token}, want: "use the member's internode port"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "drive")
			code, _, errs := run(t, tc.env, append(append(serverCommand(t), dir), tc.args...)...)
			if code != exitUsage || !strings.Contains(errs, tc.want) {
				t.Errorf("status %d, want %d and %q: %s", code, exitUsage, tc.want, errs)
			}
			if left, _ := filepath.Glob(dir + "/*"); len(left) > 0 {
				t.Errorf("the start left %v", left)
			}
		})
	}
}

func TestDevRefusesTooManyNodesBeforeItRecordsThem(t *testing.T) {
	o := &devOptions{dir: t.TempDir(), nodes: 255}
	if _, err := o.config(env{}); err != nil {
		t.Errorf("255 nodes: %v", err)
	}
	o.nodes++
	if _, err := o.config(env{}); err == nil || !strings.Contains(err.Error(), "use 1 to 255") {
		t.Errorf("256 nodes: %v", err)
	}
}

func TestAForeignFolderIsLeftUnchanged(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "photo.jpg"), "")
	code, _, errs := run(t, nil, append(serverCommand(t), dir)...)
	left, err := os.ReadDir(dir)
	if code != exitUsage || !strings.Contains(errs, `contains "photo.jpg"`) || err != nil || len(left) != 1 {
		t.Errorf("status %d: %s; the folder has %v, %v", code, errs, left, err)
	}
}

// serveUntilRegistered runs a server until it has registered with its cluster, and returns its log.
func serveUntilRegistered(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	log := &stopOnText{text: "registered in group 0", stop: cancel}
	environ := []string{"OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_DRIVE_SEGMENT_BYTES=4MiB", "OBJ_META_GROUPS=1", "OBJ_MEMORY_LIMIT_BYTES=0"}
	code := execute(ctx, append(serverCommand(t), args...), env{environ: environ, out: io.Discard, err: log})
	if code != exitOK || !strings.Contains(log.String(), log.text) {
		t.Fatalf("status %d: %s", code, log)
	}
	return log.String()
}

// stopOnText collects a log and calls stop at the first line that contains text.
type stopOnText struct {
	bytes.Buffer
	text string
	stop func()
}

func (w *stopOnText) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(w.text)) {
		w.stop()
	}
	return w.Buffer.Write(line)
}

func TestGossipTakesAHostName(t *testing.T) {
	serveUntilRegistered(t, t.TempDir(), "--gossip", strings.Replace(testport.Reserve(t), "127.0.0.1", "localhost", 1))
}

func TestALaterStartSaysThatItIgnoresFirstStartFlags(t *testing.T) {
	const warning = "--bootstrap-expect and --token-file are ignored"
	args := append(serverCommand(t)[1:], t.TempDir())
	if log := serveUntilRegistered(t, append(args, "--bootstrap-expect", "1")...); strings.Contains(log, warning) {
		t.Errorf("the first start warns: %s", log)
	}
	if log := serveUntilRegistered(t, append(args, "--bootstrap-expect", "17")...); !strings.Contains(log, warning) {
		t.Errorf("the second start does not warn: %s", log)
	}
}
