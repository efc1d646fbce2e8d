package testcluster

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"
)

// readyTimeout bounds one readiness probe.
const readyTimeout = 30 * time.Second

// Node is one `objstore server`. Its fields may change between two starts.
type Node struct {
	Name   string
	Binary string
	Host   string
	Port   int      // the first of four consecutive ports; 0 selects the server's default ports
	Dirs   []string // data folders; Start creates them
	Env    []string // added to Environ
	Prefix []string // a command that runs the binary, such as nsenter
	Log    string   // default Dirs[0] + ".log"

	TLS *Certificate // makes the S3 and admin ports serve HTTPS; may be nil

	Process *Process // of the last Start
	stopped bool     // on purpose
}

func (n *Node) address(offset, standard int) string {
	if n.Port == 0 {
		return net.JoinHostPort(n.Host, strconv.Itoa(standard))
	}
	return net.JoinHostPort(n.Host, strconv.Itoa(n.Port+offset))
}

func (n *Node) scheme() string {
	if n.TLS != nil {
		return "https://"
	}
	return "http://"
}

// S3 returns the URL of the S3 port.
func (n *Node) S3() string { return n.scheme() + n.address(0, 9000) }

// Admin returns the URL of the admin port.
func (n *Node) Admin() string { return n.scheme() + n.address(1, 9001) }

// Internode returns the address that other nodes join.
func (n *Node) Internode() string { return n.address(2, 9002) }

// Argv returns the server's command line. The given flags override the node's own.
func (n *Node) Argv(flags ...string) []string {
	own := []string{n.Binary, "server", "--s3", n.address(0, 9000), "--admin", n.address(1, 9001),
		"--internode", n.Internode(), "--gossip", n.address(3, 7946)}
	if n.Name != "" {
		own = append(own, "--name", n.Name)
	}
	if n.TLS != nil {
		own = append(own, "--tls-cert", n.TLS.File, "--tls-key", n.TLS.KeyFile)
	}
	return slices.Concat(n.Prefix, own, flags, n.Dirs)
}

func (n *Node) log() string {
	if n.Log != "" {
		return n.Log
	}
	return n.Dirs[0] + ".log"
}

// Start starts the server and does not wait for it.
func (n *Node) Start(flags ...string) error {
	for _, dir := range n.Dirs {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	argv := n.Argv(flags...)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = append(Environ(), n.Env...)
	process, err := StartProcess(cmd, n.log())
	if err == nil {
		n.Process, n.stopped = process, false
	}
	return err
}

// Running reports whether the node should be running: it was started, and not stopped or killed.
func (n *Node) Running() bool { return n.Process != nil && !n.stopped }

// Kill kills the node if it runs, and waits until it has ended.
func (n *Node) Kill() {
	if n.Process != nil {
		n.Process.Kill()
		n.stopped = true
	}
}

// Ready probes the node's readiness once.
func (n *Node) Ready(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, n.S3()+"/-/ready", nil)
	if err != nil {
		return err
	}
	request.Close = true
	response, err := (&http.Client{Timeout: readyTimeout, Transport: n.TLS.Transport()}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}

// Run runs an objstore command with the node's binary and prefix, and returns its standard output.
func (n *Node) Run(ctx context.Context, args ...string) ([]byte, error) {
	env := Environ()
	if n.TLS != nil {
		env = append(env, "SSL_CERT_FILE="+n.TLS.File)
	}
	return output(ctx, slices.Concat(n.Prefix, []string{n.Binary}, args), env)
}
