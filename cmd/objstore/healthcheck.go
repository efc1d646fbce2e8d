package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"objstore/cmd/objstore/internal/envfile"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// healthOptions are the flags of objstore healthcheck.
type healthOptions struct {
	endpoint string
	// typedScheme means that --endpoint names a scheme, so the check must fail if the port serves the other one.
	typedScheme bool
	check       string
	timeout     time.Duration
}

const maxHealthBody = 4 << 10 // bytes

func newHealthcheck(e env) *cobra.Command {
	o := &healthOptions{}
	c := &cobra.Command{
		Use:   "healthcheck",
		Short: "check the health of one node",
		Long: help(`
Run a health check against one node's S3 port. It needs no credentials and does not verify the TLS certificate.
Without --endpoint, it checks the node on this machine. Unless --endpoint names a scheme, it uses the one that the port serves.

  live     the process responds
  ready    the node can serve requests, although full drives may refuse writes
  cluster  enough nodes and drives are up, and have room, to read and write
  stop     this node can stop without failing a request through the others, and no rebuild or backlog of repairs has to end first

The answer to stop holds for one node at a time. It can be yes while another node is down, if the cluster can do without both.
A degraded cluster can pass every check. Use objstore admin info to see whether it needs attention.`,
			"0  the check passed", "1  the check failed or timed out", "2  invalid flags"),
		Example: `  objstore healthcheck --endpoint n1.example.net --check cluster
  objstore healthcheck --check stop && systemctl restart objstore`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runHealthcheck(c.Context(), e, o) },
	}
	parse.Var(c.Flags(), &o.endpoint, "endpoint", "", func(text string) (string, error) {
		o.typedScheme = strings.Contains(text, "://")
		return parse.Endpoint("9000")(text)
	}, "`URL` of the S3 port (default: --s3 in the service's environment file, or "+defaultS3+")")
	parse.Var(c.Flags(), &o.check, "check", "ready", parse.Choice("live", "ready", "cluster", "stop"), "check to run: live, ready, cluster or stop")
	parse.DurationVar(c.Flags(), &o.timeout, "timeout", 10*time.Second, "`time` to wait for the answer")
	return c
}

func runHealthcheck(ctx context.Context, e env, o *healthOptions) error {
	if o.timeout <= 0 {
		return usage(fmt.Errorf("--timeout must be greater than 0, not %s", o.timeout))
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	if o.endpoint == "" {
		o.endpoint = localS3(e)
	}
	err := o.probe(ctx, e)
	if errors.Is(err, errRequiresTLS) && !o.typedScheme {
		o.endpoint = "https" + strings.TrimPrefix(o.endpoint, "http")
		err = o.probe(ctx, e)
	}
	return err
}

// localS3 returns the S3 port of this machine's service. Only root can read its environment file; others get the default.
func localS3(e env) string {
	file, err := envfile.Read(first(e.get("OBJSTORE_ENV_FILE"), e.envFile))
	if err != nil {
		return defaultS3
	}
	addr, err := parse.Listen("9000")(first(envfile.Flag(file.Flags(), "--s3"), ":9000"))
	if err != nil {
		return defaultS3
	}
	if addr.Host == "" || net.ParseIP(addr.Host).IsUnspecified() {
		addr.Host = "127.0.0.1"
	}
	return "http://" + addr.HostPort()
}

var errRequiresTLS = errors.New("requires TLS")

func (o *healthOptions) probe(ctx context.Context, e env) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, o.endpoint+"/-/"+o.check, nil)
	if err != nil {
		return usage(fmt.Errorf("--endpoint: %w", err))
	}
	// Nothing secret is sent, and whoever asks on the node itself uses a name that its certificate lacks.
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}).Do(r)
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%s has no TLS; pass --endpoint http://%[1]s", r.URL.Host)
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxHealthBody))
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		var answer struct{ Reason, Kind string }
		if json.Unmarshal(text, &answer) != nil || answer.Reason == "" {
			answer.Reason = strings.TrimSpace(string(text))
		}
		if strings.HasPrefix(answer.Reason, "Client sent an HTTP request to an HTTPS server") { // net/http's reply
			return fmt.Errorf("%s %w; pass --endpoint https://%[1]s", r.URL.Host, errRequiresTLS)
		}
		if o.check == "stop" && resp.StatusCode == http.StatusPreconditionFailed {
			return fmt.Errorf("%s: do not stop this node: %s", parse.WithoutUser(o.endpoint), answer.Reason)
		}
		if answer.Kind == oerr.NotImplemented.String() {
			return fmt.Errorf("%s answers as an admin port; use the S3 port (9000 unless the server has --s3)", o.endpoint)
		}
		return fmt.Errorf("%s: %s check failed (status %d): %s", o.endpoint, o.check, resp.StatusCode, answer.Reason)
	}
	var answer struct{ Status string }
	adminIsLive := o.check == "live" && string(text) == "ok\n"
	if !adminIsLive && (json.Unmarshal(text, &answer) != nil || answer.Status != "ok") { // some servers answer every path with 200
		return fmt.Errorf("%s is not the S3 port of an objstore node; pass --endpoint with that port", parse.WithoutUser(o.endpoint))
	}
	result := o.check
	switch o.check {
	case "cluster":
		result = "cluster can read and write"
	case "stop":
		result = "this node may stop"
	}
	_, err = fmt.Fprintf(e.out, "%s: %s\n", parse.WithoutUser(o.endpoint), result)
	return err
}
