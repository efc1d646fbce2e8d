package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/cmd/objstore/devcluster"
	"objstore/internal/base/parse"
	"objstore/internal/edge/sigv4"
	"objstore/internal/iam/iamapi"
)

// access says how a command reaches a cluster and as whom.
type access struct {
	endpoint string
	dir      string
	port     string // which one endpoint names

	// Only for the S3 port:
	allAddresses      bool
	credentialCommand string
}

// reached is what access resolves to.
type reached struct {
	s3, admin            []string
	accessKey, secretKey string
	sessionToken         string
	region               string

	fetch func(context.Context) (sigv4.Credentials, error) // replaces the keys and the token; may be nil
}

const (
	defaultS3     = "http://127.0.0.1:9000"
	defaultAdmin  = "http://127.0.0.1:9001"
	defaultRegion = "us-east-1"

	adminPort = "admin"
)

var errNoCredentials = errors.New("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --dir with a data folder or the folder of a running dev cluster")

func (a *access) flags(c *cobra.Command, port string) {
	a.port = port
	where, endpoint := " (default "+devDir+" when a dev cluster runs there and the environment has no AWS endpoint or key)", parse.Endpoint("9000")
	if port == adminPort {
		endpoint = parse.Endpoint("9001")
		where = " (default " + devDir + " when a dev cluster runs there)"
	}
	parse.Var(c.Flags(), &a.endpoint, "endpoint", "", parse.Joined(endpoint), "`URL` of the "+port+" port, or a comma-separated list; credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	parse.Var(c.Flags(), &a.dir, "dir", "", parse.Path, "`folder` of a running dev cluster, or a data folder that contains credentials.json"+where)
	if port != adminPort {
		parse.BoolVar(c.Flags(), &a.allAddresses, "all-addresses", false, "use every address of an endpoint's name as a node")
		parse.Var(c.Flags(), &a.credentialCommand, "credential-process", "", parse.Verbatim,
			"shell `command` that prints credentials as JSON, such as 'aws configure export-credentials'; run again before they expire")
	}
}

// resolve looks at the flags first, then at the folder, then at the environment.
func (a *access) resolve(e env) (reached, error) {
	get := func(name string) string { return parse.Trim(e.get(name)) }
	r := reached{accessKey: get("AWS_ACCESS_KEY_ID"), secretKey: e.get("AWS_SECRET_ACCESS_KEY"), region: first(get("AWS_REGION"), get("AWS_DEFAULT_REGION"), defaultRegion)}
	r.sessionToken = iamapi.TokenFor(r.accessKey, get("AWS_SESSION_TOKEN"))
	s3Configured := a.port != adminPort && first(r.accessKey, get("AWS_ENDPOINT_URL_S3"), get("AWS_ENDPOINT_URL")) != ""
	if a.dir == "" && a.endpoint == "" && !s3Configured && a.devRuns(&r) {
		a.dir = devDir
	}
	if a.dir != "" {
		if err := a.fromDir(&r); err != nil {
			return r, usage(err)
		}
	} else if _, err := parse.Secret(r.secretKey); err != nil {
		return r, usage(fmt.Errorf("AWS_SECRET_ACCESS_KEY: %w", err))
	}
	if a.credentialCommand != "" {
		r.accessKey, r.secretKey, r.sessionToken, r.fetch = "", "", "", credentialProcess(a.credentialCommand, e.err)
	}
	if a.endpoint != "" {
		list := strings.Split(a.endpoint, ",")
		for i := range list {
			list[i] = parse.WithoutUser(list[i]) // signed requests cannot use it, and reports name endpoints
		}
		r.s3, r.admin = list, list
	}
	if len(r.s3) == 0 && a.port != adminPort {
		name := "AWS_ENDPOINT_URL_S3"
		if get(name) == "" {
			name = "AWS_ENDPOINT_URL"
		}
		var err error
		if r.s3, err = parse.List(parse.Endpoint("9000"))(first(get(name), defaultS3)); err != nil {
			return r, usage(fmt.Errorf("%s: %w", name, err))
		}
	}
	if len(r.admin) == 0 {
		r.admin = []string{defaultAdmin}
	}
	if r.fetch == nil && (r.accessKey == "" || r.secretKey == "") {
		return r, usage(errNoCredentials)
	}
	return r, nil
}

// devRuns reports whether a dev cluster runs in its usual folder, here, and the environment has no credential of another.
func (a *access) devRuns(r *reached) bool {
	s, err := devcluster.ReadState(devDir)
	return err == nil && (r.accessKey == "" || r.accessKey == s.AccessKey)
}

func (a *access) fromDir(r *reached) error {
	if info, err := os.Stat(a.dir); err == nil && !info.IsDir() {
		return fmt.Errorf("--dir: %s is a file; use its folder, %s", a.dir, filepath.Dir(a.dir))
	}
	w, err := devcluster.ReadWhere(a.dir)
	if err != nil {
		return err
	}
	r.accessKey, r.secretKey, r.region = w.AccessKey, w.SecretKey, first(w.Region, r.region)
	r.s3, r.admin, r.sessionToken = w.S3, w.Admin, ""
	return nil
}

// client returns an admin client.
func (a *access) client(e env) (*admin.Client, error) {
	r, err := a.resolve(e)
	if err != nil {
		return nil, err
	}
	return r.client()
}

func (r *reached) client() (*admin.Client, error) {
	c, err := admin.NewClient(r.admin, r.accessKey, r.secretKey, r.region)
	if err != nil {
		return nil, usage(err)
	}
	return c.WithSessionToken(r.sessionToken), nil
}

// first returns the first string that is not empty.
func first(s ...string) string {
	for _, v := range s {
		if v != "" {
			return v
		}
	}
	return ""
}
