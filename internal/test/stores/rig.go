package stores

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testenv"
)

// Rig is a test with a folder for the commands that it runs.
type Rig struct {
	*testing.T
	Home string // the home and working folder of commands
}

// New returns a Rig with an empty folder.
func New(t *testing.T) Rig {
	testenv.RequireE2E(t)
	return Rig{T: t, Home: t.TempDir()}
}

// Check ends the test if err is not nil.
func (r *Rig) Check(err error) {
	r.Helper()
	must.Succeed(r, err)
}

// Mentions requires a report to contain each of the texts.
func (r *Rig) Mentions(report string, texts ...string) {
	r.Helper()
	for _, text := range texts {
		if !strings.Contains(report, text) {
			r.Fatalf("no %q in:\n%s", text, report)
		}
	}
}

// Tool returns the path of a program that scripts/test-apps-tools installs.
func (r *Rig) Tool(name string) string { return testenv.AppTool(r, "conda/bin/"+name) }

// Command prepares a program that knows no endpoint and no key, and that ends with the test.
func (r *Rig) Command(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.Context(), program, args...)
	cmd.Dir, cmd.SysProcAttr = r.Home, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = []string{"HOME=" + r.Home, "PATH=" + os.Getenv("PATH"), "MC_UPDATE=off",
		"AWS_DEFAULT_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true"}
	return cmd
}

// Exec requires an exit status, and returns the standard output and the standard error.
func (r *Rig) Exec(status int, cmd *exec.Cmd) (stdout, stderr string) {
	r.Helper()
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	if cmd.ProcessState.ExitCode() != status {
		r.Fatalf("%q: %v, want status %d\n%.6000s\n%s", cmd.Args[1:], err, status, &out, &errs)
	}
	return out.String(), errs.String()
}
