package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/test/patience"
)

// listenAsSystemd sets NOTIFY_SOCKET. The function it returns reads messages up to the first that starts with last.
func listenAsSystemd(t *testing.T) func(last string) []string {
	t.Helper()
	name := "@objstore-test-" + ident.New().String()
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	t.Setenv("NOTIFY_SOCKET", name)
	if err := socket.SetReadDeadline(time.Now().Add(patience.Limit)); err != nil {
		t.Fatal(err)
	}
	return func(last string) (messages []string) {
		t.Helper()
		buf := make([]byte, 4096)
		for {
			n, err := socket.Read(buf)
			if err != nil {
				t.Fatalf("waiting for %s after %q: %v", last, messages, err)
			}
			messages = append(messages, string(buf[:n]))
			if strings.HasPrefix(string(buf[:n]), last) {
				return messages
			}
		}
	}
}

func TestAFormingNodeReportsReadinessWhenItsPortsAnswer(t *testing.T) {
	receive := listenAsSystemd(t)
	args := append(serverCommand(t), "--bootstrap-expect", "3", t.TempDir())
	s3, admin := args[slices.Index(args, "--s3")+1], args[slices.Index(args, "--admin")+1]
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	defer func() {
		stop()
		<-done
	}()
	go func() {
		defer close(done)
		execute(ctx, args, env{environ: []string{"OBJ_DRIVE_BALLAST_BYTES=16MiB", "OBJ_DRIVE_SEGMENT_BYTES=4MiB"}, out: io.Discard, err: t.Output()})
	}()

	want := []string{"STATUS=Starting: ports", "STATUS=Starting: folders", "STATUS=Starting: drives", "STATUS=Starting: services",
		"READY=1\nSTATUS=Listening: S3 on " + s3 + ", admin on " + admin}
	if got := receive("READY=1"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	response, err := http.Get("http://" + s3 + "/-/live")
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("liveness: %s", response.Status)
	}
	stop()
	receive("STOPPING=1")
}

func TestARefusedStartReportsNoReadiness(t *testing.T) {
	receive := listenAsSystemd(t)
	if code, _, errs := run(t, nil, append(serverCommand(t), "--existing", t.TempDir())...); code != exitUsage {
		t.Fatalf("status %d: %s", code, errs)
	}
	if got := receive("STOPPING=1"); strings.Contains(strings.Join(got, "\n"), "READY") {
		t.Errorf("got %q", got)
	}
}
