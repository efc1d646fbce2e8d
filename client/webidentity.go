package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"objstore/internal/base/parse"
	"objstore/internal/edge/sigv4"
)

// WebIdentity exchanges an OIDC token, such as a Kubernetes service account's, for temporary
// credentials. They are renewed like those of a CredentialSource. An empty field takes the
// environment variable beside it.
type WebIdentity struct {
	RoleARN     string // AWS_ROLE_ARN
	TokenFile   string // AWS_WEB_IDENTITY_TOKEN_FILE; read again for each renewal
	SessionName string // AWS_ROLE_SESSION_NAME, or else "objstore-client"
	Endpoint    string // AWS_ENDPOINT_URL_STS, or else the nodes of Config.Endpoint
}

const envTokenFile = "AWS_WEB_IDENTITY_TOKEN_FILE"

// webIdentitySource completes and checks w. It sends nothing yet.
func (c *Client) webIdentitySource(w WebIdentity) (_ *sigv4.Source, err error) {
	w.RoleARN = parse.Trim(cmp.Or(w.RoleARN, os.Getenv("AWS_ROLE_ARN")))
	w.TokenFile = cmp.Or(w.TokenFile, os.Getenv(envTokenFile))
	w.SessionName = cmp.Or(w.SessionName, os.Getenv("AWS_ROLE_SESSION_NAME"), "objstore-client")
	if w.RoleARN == "" || w.TokenFile == "" {
		return nil, errors.New("a web identity needs a role and a token: set AWS_ROLE_ARN and " + envTokenFile)
	}
	var endpoints []*url.URL
	if list := cmp.Or(w.Endpoint, os.Getenv("AWS_ENDPOINT_URL_STS")); list != "" {
		if endpoints, err = parseEndpoints(list); err != nil {
			return nil, fmt.Errorf("STS %w", err)
		}
	}
	fetch := func(ctx context.Context) (sigv4.Credentials, error) {
		nodes := c.nodes
		if endpoints != nil {
			nodes = newNodeSet(endpoints, nodes.lookup, nil, c.cfg.tlsConfig())
			defer func() { _ = nodes.close() }() // only RC connections can fail to close
		}
		return w.fetch(ctx, nodes, c.cfg.Retries)
	}
	return sigv4.NewSource(c.cfg.Region, sigv4.Credentials{}, fetch), nil
}

// fetch asks one node after another. It waits and starts again if they are busy, as when all ranks
// of a job start together.
func (w WebIdentity) fetch(ctx context.Context, nodes *nodeSet, retries int) (c sigv4.Credentials, err error) {
	text, err := parse.TextFile(w.TokenFile)
	if err != nil {
		return c, fmt.Errorf("read the web identity token: %w", err)
	}
	token := strings.TrimSpace(string(text))
	if token == "" {
		return c, fmt.Errorf("the web identity token file %s is empty", w.TokenFile)
	}
	stopped := retrySlowDown(ctx, retries, func() (busy *Error) {
		for r := new(route); ; {
			n := nodes.pick(r)
			if n == nil {
				return busy
			}
			r.tried = append(r.tried, n)
			c, err = w.exchange(ctx, n, nodes.plainLink(n), token)
			nodes.release(n, err == nil)
			switch e, answered := errors.AsType[*Error](err); {
			case err == nil || ctx.Err() != nil:
				return nil
			case !answered:
				nodes.recordFailure(n, err)
			case failedAtNode(e) || e.Status == http.StatusTooManyRequests ||
				e.Code == "Throttling" || e.Code == "IDPCommunicationError":
				busy = e
			default:
				return nil
			}
		}
	})
	if err = cmp.Or(stopped, err); err != nil {
		// Not wrapped: a caller would take an *Error, such as a proxy's 404, for that of its object.
		return c, fmt.Errorf("assume the role %q: %s", w.RoleARN, redact(err.Error(), token))
	}
	return c, nil
}

// exchange sends one AssumeRoleWithWebIdentity, which has no signature.
func (w WebIdentity) exchange(ctx context.Context, n *node, k *link, token string) (c sigv4.Credentials, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	form := url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"},
		"RoleArn": {w.RoleARN}, "RoleSessionName": {w.SessionName}, "WebIdentityToken": {token}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, n.base.Scheme+"://"+n.base.Host+"/",
		strings.NewReader(form.Encode()))
	if err != nil {
		return c, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header["Idempotency-Key"] = nil       // not sent; lets net/http replace a stale connection
	r, err := k.http.Transport.RoundTrip(request) // the token follows no redirect
	if err != nil {
		return c, err
	}
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		return c, failure(r)
	}
	text, err := io.ReadAll(io.LimitReader(r.Body, maxErrorBody))
	if err != nil {
		return c, err
	}
	var answer struct {
		Credentials struct {
			AccessKey    string `xml:"AccessKeyId"`
			SecretKey    string `xml:"SecretAccessKey"`
			SessionToken string
			Expires      time.Time `xml:"Expiration"`
		} `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
	}
	if unmarshalResponse(text, &answer) != nil || answer.Credentials.Expires.IsZero() {
		return c, errors.New("the response has no credentials; check that the endpoint is the S3 port")
	}
	return sigv4.Credentials(answer.Credentials), nil
}
