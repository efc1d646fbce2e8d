package testcluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"testing"

	"objstore/internal/test/must"
)

// CombinedOutput runs cmd and returns all its output. An error includes the command and the output.
func CombinedOutput(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return string(out), err
}

// MustRun is CombinedOutput for a command that must succeed.
func MustRun(tb testing.TB, cmd *exec.Cmd) string {
	tb.Helper()
	out, err := CombinedOutput(cmd)
	must.Succeed(tb, err)
	return out
}

// RunJSON is Run with the flag --json. It decodes the output into result.
func (n *Node) RunJSON(ctx context.Context, result any, args ...string) error {
	out, err := n.Run(ctx, slices.Concat(args, []string{"--json"})...)
	if err != nil {
		return err
	}
	return json.Unmarshal(out, result)
}
