package e2e

import (
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// The statuses of objstore server. The unit restarts a node after any but exitStayDown.
const (
	exitRefused  = 2
	exitStayDown = 3
)

// startWithOutput starts a node whose standard output and error are file.
func startWithOutput(t *testing.T, n *testcluster.Node, file *os.File) *exec.Cmd {
	argv := n.Argv()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Env = append(testcluster.Environ(), n.Env...)
	cmd.Stdout, cmd.Stderr = file, file
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must.Succeed(t, cmd.Start())
	return cmd
}

func TestANodeRunsAlthoughItsOutputCannotBeWritten(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func() (*os.File, error){
		"full disk": func() (*os.File, error) { return os.OpenFile("/dev/full", os.O_WRONLY, 0) },
		"closed pipe": func() (*os.File, error) {
			r, w, err := os.Pipe()
			if err != nil {
				return nil, err
			}
			return w, r.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := spareNode(t, t.TempDir())
			file, err := open()
			must.Succeed(t, err)
			t.Cleanup(func() { must.Succeed(t, file.Close()) })

			// A refusal that may pass keeps its status, although its message is lost.
			occupant, err := new(net.ListenConfig).Listen(t.Context(), "tcp", n.Internode())
			must.Succeed(t, err)
			refused := startWithOutput(t, n, file)
			err = refused.Wait()
			if refused.ProcessState.ExitCode() != exitRefused {
				t.Fatalf("with its port in use, the node ended with %v", err)
			}
			must.Succeed(t, occupant.Close())

			for _, start := range []string{"the first start", "a later start"} {
				cmd := startWithOutput(t, n, file)
				ended := make(chan error, 1)
				go func() { ended <- cmd.Wait() }()
				testwait.Until(t, start, func() bool { return len(ended) > 0 || n.Ready(t.Context()) == nil })
				if len(ended) > 0 {
					t.Fatalf("%s ended with %v", start, <-ended)
				}
				must.Succeed(t, cmd.Process.Signal(syscall.SIGTERM)) // the node logs that it stops
				must.Succeed(t, <-ended)
			}
		})
	}
}
