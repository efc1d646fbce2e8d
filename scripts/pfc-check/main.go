// Command pfc-check checks that the RDMA fabric is lossless before it is used (docs/operations/fabric.md). It is the same
// program as objstore pfc-check, for hosts where objstore is not installed.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"objstore/admin"
	"objstore/admin/pfccheck"
	"objstore/cmd/objstore/devcluster"
	"objstore/iam/iamapi"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/edge/certpin"
	"objstore/internal/fabric"
	"objstore/internal/fabric/cli"
	"objstore/internal/oerr"
)

// version is set at link time.
var version = "devel"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	at := cli.Live(terminal.NewWriter(os.Stdout), terminal.NewWriter(os.Stderr))
	at.Environ, at.Nodes, at.Saved = os.Environ(), nodes, saved
	c := cli.New(at)
	c.Version = version
	err := c.ExecuteContext(ctx)
	stop()
	os.Exit(status(err))
}

// nodes reaches the nodes of a running cluster.
func nodes(ctx context.Context, endpoint, dir string) ([]string, fabric.Dialer, error) {
	c, err := adminClient(endpoint, dir)
	if err != nil {
		return nil, nil, err
	}
	return pfccheck.Nodes(ctx, c)
}

// saved returns the results that are saved on the nodes of a running cluster.
func saved(ctx context.Context, endpoint, dir string) (*fabric.SavedResults, error) {
	c, err := adminClient(endpoint, dir)
	if err != nil {
		return nil, err
	}
	return pfccheck.Saved(ctx, c)
}

func adminClient(endpoint, dir string) (*admin.Client, error) {
	const op = "pfc-check"
	get := func(name string) string { return parse.Trim(os.Getenv(name)) }
	w := &devcluster.Where{Credentials: devcluster.Credentials{AccessKey: get("AWS_ACCESS_KEY_ID"), SecretKey: os.Getenv("AWS_SECRET_ACCESS_KEY"), Region: get("AWS_REGION")}}
	token := ""
	if dir != "" {
		var err error
		if w, err = devcluster.ReadWhere(dir); err != nil {
			return nil, oerr.E(op, oerr.InvalidArgument, err)
		}
	} else {
		if _, err := parse.Secret(w.SecretKey); err != nil {
			return nil, oerr.Errorf(op, oerr.InvalidArgument, "AWS_SECRET_ACCESS_KEY: %w", err)
		}
		w.Admin, token = strings.Split(endpoint, ","), iamapi.TokenFor(w.AccessKey, get("AWS_SESSION_TOKEN"))
	}
	c, err := admin.NewClient(w.Admin, w.AccessKey, w.SecretKey, cmp.Or(w.Region, config.Default().Region()))
	if err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	if u, err := url.Parse(w.Admin[0]); err == nil {
		c = c.WithTLS(certpin.Config(u.Hostname(), w.Pins, nil))
	}
	return c.WithSessionToken(token), nil
}

// status prints an error that nothing has printed yet.
func status(err error) int {
	if err == nil {
		return 0
	}
	for line := range strings.Lines(terminal.Text(terminal.Redact(err.Error(), os.Environ()))) {
		fmt.Fprintf(os.Stderr, "pfc-check: %s\n", strings.TrimRight(line, "\n"))
	}
	var s *cli.Status
	if errors.As(err, &s) {
		return s.Code
	}
	return cli.StatusUsage // cobra's own errors are about the command line
}
