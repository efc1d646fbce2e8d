package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// healthOptions are the flags of objstore healthcheck.
type healthOptions struct {
	endpoint string
	check    string
	timeout  time.Duration
}

const maxHealthBody = 4 << 10 // bytes

func newHealthcheck(e env) *cobra.Command {
	o := &healthOptions{}
	c := &cobra.Command{
		Use:   "healthcheck",
		Short: "check the health of one node",
		Long: help(`
Run a health check against one node's S3 port. It needs no credentials and does not verify the TLS certificate.

  live     the process responds
  ready    the node can serve requests, although full drives may refuse writes
  cluster  enough nodes and drives are up, and have room, to read and write

A degraded cluster can pass all three. Use objstore admin info to see whether it needs attention.`,
			"0  the check passed", "1  the check failed or timed out", "2  invalid flags"),
		Example: `  objstore healthcheck --endpoint http://10.0.0.1:9000 --check cluster`,
		Args:    noArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return runHealthcheck(c.Context(), e, o) },
	}
	parse.Var(c.Flags(), &o.endpoint, "endpoint", defaultS3, parse.Endpoint("9000"), "`URL` of the S3 port")
	parse.Var(c.Flags(), &o.check, "check", "ready", parse.Choice("live", "ready", "cluster"), "check to run: live, ready or cluster")
	parse.DurationVar(c.Flags(), &o.timeout, "timeout", 10*time.Second, "`time` to wait for the answer")
	return c
}

func runHealthcheck(ctx context.Context, e env, o *healthOptions) error {
	if o.timeout <= 0 {
		return usage(fmt.Errorf("--timeout must be greater than 0, not %s", o.timeout))
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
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
			return fmt.Errorf("%s requires TLS; pass --endpoint https://%[1]s", r.URL.Host)
		}
		if answer.Kind == oerr.NotImplemented.String() {
			return fmt.Errorf("%s answers as an admin port; use the S3 port (9000 unless the server has --s3)", o.endpoint)
		}
		return fmt.Errorf("%s: %s check failed (status %d): %s", o.endpoint, o.check, resp.StatusCode, answer.Reason)
	}
	result := o.check
	if o.check == "cluster" {
		result = "cluster can read and write"
	}
	_, err = fmt.Fprintf(e.out, "%s: %s\n", parse.WithoutUser(o.endpoint), result)
	return err
}
