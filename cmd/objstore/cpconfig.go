package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"objstore/client"
	"objstore/cmd/objstore/devcluster"
	"objstore/cmd/objstore/internal/awsprofile"
	"objstore/internal/base/parse"
)

// with returns e with one more variable.
func (e env) with(name, value string) env {
	e.environ = append(slices.Clip(e.environ), name+"="+value)
	return e
}

// configure sets up the client. As in the AWS CLI, flags come first, then variables, then the profile.
func (o *cpOptions) configure(e env) error {
	name := parse.Trim(first(o.profile, e.get("AWS_PROFILE"), e.get("AWS_DEFAULT_PROFILE")))
	profile, err := awsprofile.Load(name, e.get)
	if err != nil {
		return err
	}
	if e, err = o.chooseCredentials(e, profile); err != nil {
		return err
	}
	nodes, err := parse.List(parse.Endpoint("9000"))(strings.Join(strings.Fields(e.get("OBJSTORE_ENDPOINTS")), ","))
	if err != nil {
		return fmt.Errorf("OBJSTORE_ENDPOINTS: %w", err)
	}
	variable := first(e.get("AWS_ENDPOINT_URL_S3"), e.get("AWS_ENDPOINT_URL"))
	e = e.with("AWS_ENDPOINT_URL", first(variable, profile["endpoint_url"], strings.Join(nodes, ",")))
	e = e.with("AWS_REGION", first(o.region, e.get("AWS_REGION"), e.get("AWS_DEFAULT_REGION"), profile["region"]))
	cfg := &o.run.Client
	r, err := o.resolve(e)
	if err == nil {
		cfg.WebIdentity = nil
		cfg.AccessKey, cfg.SecretKey = r.accessKey, r.secretKey
		cfg.SessionToken = r.sessionToken
	} else if cfg.WebIdentity == nil || !errors.Is(err, errNoCredentials) {
		return err
	}
	if r.fetch != nil {
		cfg.Credentials = &client.CredentialSource{Fetch: func(ctx context.Context) (client.Credentials, error) {
			c, err := r.fetch(ctx)
			return client.Credentials(c), err
		}}
	}
	cfg.Region, cfg.AllAddresses = r.region, o.allAddresses
	o.chooseNodes(r.s3, nodes, variable != "" && o.endpoint == "" && o.dir == "")
	if on, err := parse.Switch(first(e.get("OBJSTORE_RDMA"), "on")); err == nil && !on {
		cfg.HTTPOnly = true
	}
	cfg.RootCAs, err = readCABundle(first(o.caBundle, e.get("AWS_CA_BUNDLE"), profile["ca_bundle"]), cfg.Endpoint+o.run.Nodes)
	return err
}

// chooseCredentials applies the profile, unless a flag or a variable supplies credentials.
// --profile overrides the variables, but AWS_PROFILE does not.
func (o *cpOptions) chooseCredentials(e env, p awsprofile.Profile) (env, error) {
	if o.dir != "" || o.credentialCommand != "" || (o.profile == "" && e.get("AWS_ACCESS_KEY_ID") != "") {
		return e, nil
	}
	if file := e.get("AWS_WEB_IDENTITY_TOKEN_FILE"); file != "" && o.profile == "" {
		p = awsprofile.Profile{"web_identity_token_file": file, "role_arn": first(e.get("AWS_ROLE_ARN"), p["role_arn"])}
	}
	if file := p["web_identity_token_file"]; file != "" {
		o.run.Client.WebIdentity = &client.WebIdentity{TokenFile: file, RoleARN: p["role_arn"], SessionName: p["role_session_name"]}
		p = nil
	} else if first(p["role_arn"], p["sso_session"], p["sso_start_url"]) != "" {
		return e, errors.New("the profile uses AssumeRole or AWS single sign-on; " +
			"pass --credential-process 'aws configure export-credentials --profile NAME'")
	}
	o.credentialCommand = p["credential_process"]
	for _, name := range []string{"aws_access_key_id", "aws_secret_access_key", "aws_session_token"} {
		e = e.with(strings.ToUpper(name), p[name])
	}
	return e, nil
}

// chooseNodes widens one endpoint to the listed nodes of its cluster, by the Python package's rules.
// An endpoint from a flag or a profile may be another cluster's, so it must be in the list.
func (o *cpOptions) chooseNodes(endpoints, nodes []string, fromVariable bool) {
	o.run.Client.Endpoint = strings.Join(endpoints, ",")
	if len(endpoints) != 1 {
		return
	}
	if dev, err := devcluster.ReadWhere(devDir); err == nil && len(nodes) == 0 && dev.SecretKey == o.run.Client.SecretKey && dev.SecretKey != "" {
		nodes, fromVariable = dev.S3, false
	}
	if strings.HasPrefix(endpoints[0], "https:") {
		nodes = slices.DeleteFunc(nodes, func(node string) bool { return !strings.HasPrefix(node, "https:") })
	}
	if slices.Contains(nodes, endpoints[0]) {
		o.run.Client.Endpoint = strings.Join(nodes, ",")
	} else if fromVariable {
		o.run.Nodes = strings.Join(nodes, ",")
	}
}

// readCABundle returns nil if there is no bundle, or no endpoint needs it.
func readCABundle(path, endpoints string) (*x509.CertPool, error) {
	if path == "" || !strings.Contains(endpoints, "https:") {
		return nil, nil
	}
	text, err := parse.PEMFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the CA bundle: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("the CA bundle %s has no PEM certificate", path)
	}
	return pool, nil
}
