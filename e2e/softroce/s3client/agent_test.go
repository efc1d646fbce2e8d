package s3client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
)

const (
	agentPort  = "7000"
	agentLimit = time.Minute     // of one line
	agentReach = 5 * time.Minute // for the other machine to be there
)

// serveAgent runs shell lines and the node for the driver until ctx ends.
func serveAgent(ctx context.Context) error {
	h := nodeHandler()
	h.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		line, err := io.ReadAll(io.LimitReader(r.Body, 1<<20))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		run, cancel := context.WithTimeout(r.Context(), agentLimit)
		defer cancel()
		out, err := exec.CommandContext(run, "bash", "-c", string(line)).CombinedOutput()
		if err != nil {
			http.Error(w, fmt.Sprintf("%v: %s", err, out), http.StatusInternalServerError)
			return
		}
		w.Write(out)
	})
	srv := &http.Server{Addr: control() + ":" + agentPort, Handler: h, ReadHeaderTimeout: agentLimit}
	failed := make(chan error, 1)
	go func() { failed <- srv.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return srv.Close()
	}
}

// shell runs a line on the node's machine.
func shell(t *testing.T, line string) string {
	t.Helper()
	return ask(t, agentLimit, "/", line)
}

// ask sends a request to the agent, which has limit to do it, and returns the answer.
func ask(t *testing.T, limit time.Duration, path, line string) string {
	t.Helper()
	cl := http.Client{Timeout: limit + 5*time.Second}
	r, err := cl.Post("http://"+control()+":"+agentPort+path, "text/plain", strings.NewReader(line))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	out, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %v, %d: %s", path, line, err, r.StatusCode, out)
	}
	return string(out)
}

// local runs a line on this machine.
func local(t *testing.T, line string) {
	t.Helper()
	testcluster.MustRun(t, exec.Command("bash", "-c", line))
}
