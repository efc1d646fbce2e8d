package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/client"
	"objstore/cmd/objstore/devcluster"
	"objstore/iam/iamapi"
	"objstore/internal/base/parse"
	"objstore/internal/edge/certpin"
	"objstore/internal/edge/sigv4"
)

// access says how a command reaches a cluster and as whom.
type access struct {
	endpoint string
	dir      string
	port     string // which one endpoint names

	given func(flag string) bool // nil for a command that does not use flags

	// Only for the S3 port:
	allAddresses      bool
	credentialCommand string

	// Only for cp:
	profile, caBundle string

	// Set by withProfile:
	profileRead bool
	webIdentity *client.WebIdentity // only cp can use it
}

// reached is what access resolves to.
type reached struct {
	s3, admin            []string
	accessKey, secretKey string
	sessionToken         string
	region               string

	fetch func(context.Context) (sigv4.Credentials, error) // replaces the keys and the token; may be nil

	roots *x509.CertPool // nil is the system's

	// Set if the endpoints are those of a data folder's node:
	pins     []string // fingerprints
	certFile string
}

const (
	defaultS3     = "http://127.0.0.1:9000"
	defaultAdmin  = "http://127.0.0.1:9001"
	defaultRegion = "us-east-1"

	adminPort            = "admin"
	adminEndpointSetting = "OBJSTORE_ADMIN_ENDPOINT"
)

var errNoCredentials = errors.New("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or AWS_PROFILE, " +
	"or pass --dir with a data folder or the folder of a running dev cluster")

func (a *access) flags(c *cobra.Command, port string) {
	a.port, a.given = port, c.Flags().Changed
	variable, endpoint := "AWS_ENDPOINT_URL", parse.Endpoint("9000")
	if port == adminPort {
		variable, endpoint = adminEndpointSetting, parse.Endpoint("9001")
	}
	parse.Var(c.Flags(), &a.endpoint, "endpoint", "", parse.Joined(endpoint), "`URL` of the "+port+" port, or a comma-separated list "+
		"(default: "+variable+"); credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or an AWS profile")
	parse.Var(c.Flags(), &a.dir, "dir", "", parse.Path, "a node's data `folder`, or that of a running dev cluster; supplies the endpoint "+
		"and root's key (default: "+devDir+" if a dev cluster runs there, or else this machine's OBJSTORE_DIRS)")
	parse.AllowEmpty(c.Flags(), "endpoint", "dir") // see checkNamesCluster
	if port != adminPort {
		parse.BoolVar(c.Flags(), &a.allAddresses, "all-addresses", false, "use every address of an endpoint's name as a node")
		parse.Var(c.Flags(), &a.credentialCommand, "credential-process", "", parse.Verbatim,
			"shell `command` that prints credentials as JSON, such as 'aws configure export-credentials'; run again before they expire")
	}
}

// resolve takes the key and the endpoints, each from the first source that has them:
//
//  1. the flags, where --dir defaults to a dev cluster that runs here;
//  2. the variables;
//  3. the AWS profile, which must be named if the variables have a key;
//  4. this machine's node, whose key goes to no other endpoint.
//
// On a node, root's default profile is often an S3 user's. So an admin command that is told nothing prefers the node's key.
func (a *access) resolve(e env) (r reached, err error) {
	defer func() { err = usage(err) }()
	if err := a.checkNamesCluster(e); err != nil {
		return r, err
	}
	if a.dir == "" && a.devRuns(e) {
		a.dir = devDir
	}
	folder, err := a.readFolder(e)
	if err != nil {
		return r, err
	}
	toldNothing := a.port == adminPort && !a.hasEndpoint(e) && !a.hasIdentity(e) && !a.profileHasEndpoint(e)
	useFolderKey := folder.AccessKey != "" && (a.dir != "" || toldNothing)
	if !useFolderKey && !a.profileRead && (!a.hasKey(e) || (!a.hasEndpoint(e) && a.profileHasEndpoint(e))) {
		if e, err = a.withProfile(e); err != nil {
			return r, err
		}
	}
	if folder.AccessKey != "" && !a.hasIdentity(e) && !a.hasEndpoint(e) {
		useFolderKey = true
	}
	if err := a.setEndpoints(e, &r, folder); err != nil {
		return r, err
	}
	if useFolderKey {
		a.dir = folder.dir
		r.accessKey, r.secretKey = folder.AccessKey, folder.SecretKey
	} else {
		r.accessKey, r.secretKey = parse.Trim(e.get("AWS_ACCESS_KEY_ID")), e.get("AWS_SECRET_ACCESS_KEY")
		r.sessionToken = iamapi.TokenFor(r.accessKey, parse.Trim(e.get("AWS_SESSION_TOKEN")))
		if _, err := parse.Secret(r.secretKey); err != nil {
			return r, fmt.Errorf("AWS_SECRET_ACCESS_KEY: %w", err)
		}
	}
	r.region = first(parse.Trim(e.get("AWS_REGION")), parse.Trim(e.get("AWS_DEFAULT_REGION")), defaultRegion)
	if useFolderKey {
		r.region = first(folder.Region, r.region)
	}
	switch {
	case a.credentialCommand != "":
		r.accessKey, r.secretKey, r.sessionToken, r.fetch = "", "", "", credentialProcess(a.credentialCommand, e.err)
	case r.accessKey == "" || r.secretKey == "":
		return r, a.explainNoKey(folder.noKey)
	}
	return r, nil
}

// checkNamesCluster keeps an unset variable in a script from sending a command to the default cluster.
func (a *access) checkNamesCluster(e env) error {
	if a.endpoint != "" || a.dir != "" {
		return nil
	}
	for _, flag := range []string{"endpoint", "endpoint-url", "dir"} {
		if a.given != nil && a.given(flag) {
			return fmt.Errorf("--%s: %w", flag, parse.ErrEmpty)
		}
	}
	if a.port == adminPort && e.get("OBJSTORE_DIRS") == "" { // the service's own file may have an empty line to fill in
		return e.refuseEmpty(adminEndpointSetting)
	}
	return nil
}

// variable returns the name of the variable with the endpoints of the command's port.
func (a *access) variable(e env) string {
	switch {
	case a.port == adminPort:
		return adminEndpointSetting
	case parse.Trim(e.get("AWS_ENDPOINT_URL_S3")) != "":
		return "AWS_ENDPOINT_URL_S3"
	}
	return "AWS_ENDPOINT_URL"
}

func (a *access) hasEndpoint(e env) bool {
	return first(a.endpoint, parse.Trim(e.get(a.variable(e)))) != ""
}

func (a *access) hasKey(e env) bool {
	return first(a.credentialCommand, parse.Trim(e.get("AWS_ACCESS_KEY_ID")), e.get("AWS_SECRET_ACCESS_KEY")) != ""
}

// hasIdentity reports whether the user has said who to act as. A mistake in that must not make the command act as root.
func (a *access) hasIdentity(e env) bool {
	keys := e.get("AWS_SHARED_CREDENTIALS_FILE")
	return a.hasKey(e) || a.webIdentity != nil || first(a.profileName(e), e.get("AWS_WEB_IDENTITY_TOKEN_FILE")) != "" ||
		(keys != "" && keys != os.DevNull)
}

// devRuns reports whether a dev cluster runs in its usual folder, here, and nothing names another cluster or key.
func (a *access) devRuns(e env) bool {
	key := parse.Trim(e.get("AWS_ACCESS_KEY_ID"))
	if a.hasEndpoint(e) || (key != "" && a.port != adminPort) || (key == "" && a.profileHasEndpoint(e)) {
		return false
	}
	s, err := devcluster.ReadState(devDir)
	return err == nil && (key == "" || key == s.AccessKey)
}

// readFolder reads --dir, or else a data folder of this machine's node if the command may need one.
func (a *access) readFolder(e env) (folderInfo, error) {
	switch {
	case a.dir != "":
		f, err := findLocalNode(e).read(a.dir)
		if err == nil && !errors.Is(f.noKey, fs.ErrNotExist) {
			err = f.noKey // the folder's key is meant, so no other replaces it
		}
		return f, err
	case a.hasEndpoint(e):
		return folderInfo{}, nil
	}
	return findLocalNode(e).readAny(), nil
}

func (a *access) setEndpoints(e env, r *reached, folder folderInfo) (err error) {
	r.admin = []string{defaultAdmin}
	name := a.variable(e)
	switch variable := parse.Trim(e.get(name)); {
	case a.endpoint != "":
		list := strings.Split(a.endpoint, ",")
		for i := range list {
			list[i] = parse.WithoutUser(list[i]) // signed requests cannot use it, and reports name endpoints
		}
		r.s3, r.admin = list, list
	case len(folder.Admin) > 0 && (a.dir != "" || variable == ""):
		r.s3, r.admin = folder.S3, folder.Admin
		r.pins, r.certFile = folder.Pins, folder.certFile
	case variable != "" && a.port == adminPort:
		r.admin, err = parse.List(parse.Endpoint("9001"))(variable)
	case a.port != adminPort:
		r.s3, err = parse.List(parse.Endpoint("9000"))(first(variable, defaultS3))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	r.roots, err = a.readCABundle(e, slices.Concat(r.s3, r.admin))
	if err != nil && len(r.pins) == 0 { // with pins, only connections to other nodes need the bundle
		return err
	}
	return nil
}

// explainNoKey adds to errNoCredentials why the data folder, if there is one, has no key.
func (a *access) explainNoKey(cause error) error {
	switch {
	case a.webIdentity != nil:
		return fmt.Errorf("%w\nthis command cannot use a web identity token; %s", errNoCredentials, a.exportAdvice())
	case cause == nil:
		return errNoCredentials
	case a.dir != "":
		return cause
	case errors.Is(cause, fs.ErrPermission):
		return fmt.Errorf("%w\nto use this machine's node, run the command as root: %w", errNoCredentials, cause)
	}
	return fmt.Errorf("%w\n%w", errNoCredentials, cause)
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
	if r.fetch != nil { // once: the admin client cannot renew credentials
		c, err := r.fetch(context.Background())
		if err != nil {
			return nil, err
		}
		r.accessKey, r.secretKey = c.AccessKey, c.SecretKey
		r.sessionToken, r.fetch = c.SessionToken, nil
	}
	c, err := admin.NewClient(r.admin, r.accessKey, r.secretKey, r.region)
	if err != nil {
		return nil, usage(err)
	}
	return c.WithSessionToken(r.sessionToken).WithTLS(r.tlsConfig(r.admin[0])), nil
}

// tlsConfig says how to verify an endpoint. Only the one endpoint of a data folder has pins, so the result suits the others too.
func (r *reached) tlsConfig(endpoint string) *tls.Config {
	u, err := url.Parse(endpoint)
	if err != nil || u.Hostname() == "" {
		return certpin.Config("", nil, r.roots)
	}
	return certpin.Config(u.Hostname(), r.pins, r.roots)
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
