package s3rdma

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"

	"objstore/client"
	"objstore/internal/verbs/double"
)

// probed has a client probe its port now, so that the probe meets no fault and is in no count that
// is meant for a transfer.
func (c *cluster) probed(cl *client.Client) *client.Client {
	c.t.Helper()
	_, _ = c.buffer(cl, 1).Token(0, 1) // over RC, it fails after the probe
	return cl
}

// envGoHost makes this program a Go client with an endpoint, keys and a transport. A process has one
// set of emulated ports, so a host with other ports needs its own.
const envGoHost = "S3RDMA_GO_HOST"

// hostBody is the object that a goHost reads and writes.
func hostBody() []byte { return bytes.Repeat([]byte("0123456789abcdefg"), 70_000) }

// hostReport is what a goHost knows after a request.
type hostReport struct {
	client.Result
	Err, Adapter, NoRDMA           string
	ClassWarning, TransportWarning string
	Rails                          []client.RailStatus
}

// runGoHost runs instead of the tests, and serves goHost.do until its input ends.
func runGoHost() int {
	if err := serveGoHost(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func serveGoHost() error {
	var cfg client.Config
	if _, err := fmt.Sscan(os.Getenv(envGoHost), &cfg.Endpoint, &cfg.AccessKey, &cfg.SecretKey, &cfg.Transport); err != nil {
		return err
	}
	cl, err := client.New(cfg)
	if err != nil {
		return err
	}
	body, ctx := hostBody(), context.Background()
	b, err := cl.Alloc(len(body))
	if err != nil {
		return err
	}
	text := func(err error) string {
		if err == nil {
			return ""
		}
		return err.Error()
	}
	for {
		var op string
		if _, err := fmt.Scan(&op); err != nil {
			return errors.Join(b.Close(), cl.Close())
		}
		var res client.Result
		switch op {
		case "sync": // the device looks at its faults before each command
			err = touchDevice(cfg)
		case "put":
			res, err = cl.Put(ctx, "bucket", "key", b, copy(b.Bytes(), body))
		default:
			clear(b.Bytes())
			res, err = cl.Get(ctx, "bucket", "key", b, 0, 0)
		}
		if res.Bytes > 0 && !bytes.Equal(b.Bytes(), body) {
			return errors.New("a request succeeded with wrong bytes")
		}
		report := hostReport{res, text(err), cl.Adapter(), text(cl.NoRDMA()),
			text(cl.ClassWarning()), text(cl.TransportWarning()), cl.Rails()}
		if err := json.NewEncoder(os.Stdout).Encode(report); err != nil {
			return err
		}
	}
}

func touchDevice(cfg client.Config) error {
	other, err := client.New(cfg)
	if err != nil {
		return err
	}
	return other.Close()
}

// goHost is a new process with a Go client that has no settings for its ports.
type goHost struct {
	*cluster
	pid     int
	ops     io.Writer
	reports *json.Decoder
}

const goHostFaults = "faults-go-host"

func (c *cluster) startGoHost(endpoint, devices string, transport client.Transport, faults ...string) *goHost {
	c.t.Helper()
	h := &goHost{cluster: c}
	h.portFaults(faults...)
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(double.Env(os.Environ(), double.Lib(), c.fabric, devices), double.EnvFaults+"="+goHostFaults,
		fmt.Sprintf("%s=%s %s %s %d", envGoHost, endpoint, c.accessKey, c.secretKey, transport))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	c.check(err)
	out, err := cmd.StdoutPipe()
	c.check(err)
	c.check(cmd.Start())
	c.t.Cleanup(func() { c.check(errors.Join(in.Close(), cmd.Wait())) })
	h.pid = cmd.Process.Pid
	h.ops, h.reports = in, json.NewDecoder(out)
	return h
}

func (h *goHost) portFaults(lines ...string) {
	h.check(double.SetFaultsOf(h.fabric, goHostFaults, lines...))
}

// changePort replaces the faults, and returns when they are in effect.
func (h *goHost) changePort(faults ...string) {
	h.portFaults(faults...)
	h.do("sync")
}

// do runs "get", "put" or "sync".
func (h *goHost) do(op string) hostReport {
	h.t.Helper()
	h.begin(op)
	return h.report()
}

func (h *goHost) begin(op string) {
	h.t.Helper()
	_, err := fmt.Fprintln(h.ops, op)
	h.check(err)
}

// report waits for the request that has begun.
func (h *goHost) report() (r hostReport) {
	h.t.Helper()
	h.check(h.reports.Decode(&r))
	return r
}

func (h *goHost) overRDMA(op string) hostReport {
	h.t.Helper()
	r := h.do(op)
	if !r.RDMA {
		h.t.Fatalf("the %s did not go over RDMA: %+v", op, r)
	}
	return r
}

func (h *goHost) awaitRDMA() {
	h.t.Helper()
	h.poll("a read over RDMA", func() error {
		r := h.do("get")
		if r.Err != "" {
			h.t.Fatal(r.Err)
		}
		if !r.RDMA {
			return errorf("%+v", r)
		}
		return nil
	})
}
