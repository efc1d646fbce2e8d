package main

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"objstore/client"
	"objstore/cmd/objstore/internal/awsprofile"
	"objstore/internal/base/parse"
)

// with returns e with one more variable.
func (e env) with(name, value string) env {
	e.environ = append(slices.Clip(e.environ), name+"="+value)
	return e
}

// profileName returns the AWS profile that the user has asked for, or "".
func (a *access) profileName(e env) string {
	return parse.Trim(first(a.profile, e.get("AWS_PROFILE"), e.get("AWS_DEFAULT_PROFILE")))
}

// profileHasEndpoint reports whether the profile names a cluster. The default profile's S3 endpoint is often another store's, so
// it does not count. withProfile reports a profile that cannot be read.
func (a *access) profileHasEndpoint(e env) bool {
	name := a.profileName(e)
	p, _ := awsprofile.Load(name, e.get)
	if a.port == adminPort {
		return p["admin_endpoint_url"] != ""
	}
	return name != "" && p["endpoint_url"] != ""
}

// withProfile returns e with the variables that the AWS profile stands for. As in the AWS CLI, flags come first, then variables,
// then the profile.
func (a *access) withProfile(e env) (env, error) {
	a.profileRead = true
	name := a.profileName(e)
	p, err := awsprofile.Load(name, e.get)
	if name == "" && errors.Is(err, fs.ErrPermission) { // setpriv and su leave HOME as it was
		return e, nil
	} else if err != nil {
		return e, err
	}
	for variable, value := range map[string]string{
		"AWS_ENDPOINT_URL":   p["endpoint_url"],
		adminEndpointSetting: p["admin_endpoint_url"],
		"AWS_DEFAULT_REGION": p["region"],
		"AWS_CA_BUNDLE":      p["ca_bundle"],
	} {
		e = e.with(variable, first(e.get(variable), value))
	}
	return a.chooseCredentials(e, p)
}

// chooseCredentials applies the profile, unless a flag or a variable supplies credentials.
// --profile overrides the variables, but AWS_PROFILE does not.
func (a *access) chooseCredentials(e env, p awsprofile.Profile) (env, error) {
	if a.credentialCommand != "" || (a.profile == "" && a.hasKey(e)) {
		return e, nil
	}
	if file := e.get("AWS_WEB_IDENTITY_TOKEN_FILE"); file != "" && a.profile == "" {
		p = awsprofile.Profile{"web_identity_token_file": file, "role_arn": first(e.get("AWS_ROLE_ARN"), p["role_arn"])}
	}
	if file := p["web_identity_token_file"]; file != "" {
		a.webIdentity = &client.WebIdentity{TokenFile: file, RoleARN: p["role_arn"], SessionName: p["role_session_name"]}
		p = nil
	} else if first(p["role_arn"], p["sso_session"], p["sso_start_url"]) != "" {
		return e, errors.New("the profile uses AssumeRole or AWS single sign-on; " + a.exportAdvice())
	}
	a.credentialCommand = p["credential_process"]
	for _, name := range []string{"aws_access_key_id", "aws_secret_access_key", "aws_session_token"} {
		e = e.with(strings.ToUpper(name), p[name])
	}
	return e, nil
}

// exportAdvice says how to use credentials that only the AWS CLI can get.
func (a *access) exportAdvice() string {
	if a.port == adminPort {
		return `first run: eval "$(aws configure export-credentials --profile NAME --format env)"`
	}
	return "pass --credential-process 'aws configure export-credentials --profile NAME'"
}

// readCABundle returns nil if there is no bundle, or no endpoint needs it. As in the AWS CLI, cp's bundle replaces the system's CAs.
// Other commands add it to them, because the shell may have it for another service.
func (a *access) readCABundle(e env, endpoints []string) (*x509.CertPool, error) {
	path := first(a.caBundle, e.get("AWS_CA_BUNDLE"))
	if path == "" || !slices.ContainsFunc(endpoints, isHTTPS) {
		return nil, nil
	}
	text, err := parse.PEMFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the CA bundle: %w", err)
	}
	pool, err := x509.SystemCertPool()
	if err != nil || a.caBundle != "" {
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("the CA bundle %s has no PEM certificate", path)
	}
	return pool, nil
}

func isHTTPS(endpoint string) bool { return strings.HasPrefix(endpoint, "https:") }
