package proxy

import (
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/edge/sigv4"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
)

const trusted = "OBJ_TRUSTED_PROXIES=" + proxySource

// forgeries returns headers with which a client claims another address or scheme.
func (s *store) forgeries() [][]string {
	const xff, xfp = "X-Forwarded-For", "X-Forwarded-Proto"
	return [][]string{
		nil,
		{xff, s.internal, xfp, "https"},
		{xff, s.internal + ", " + proxySource, xfp, "https, https, https"},
		{xff, s.internal, xff, proxySource, xfp, "https", xfp, "https"},
		{xff, s.internal, xfp, "http"},
		{xff, `"nonsense,`, xfp, `"nonsense,`},
		{xff, "", xfp, ""},
		{xff, s.internal, xfp, "https", "Connection", xff + ", " + xfp},
		{"X-Real-Ip", s.internal, "Forwarded", "for=" + s.internal + ";proto=https", "X-Forwarded-Ssl", "on", "X_Forwarded_For", s.internal},
	}
}

// claims reports whether a forgery has the headers that count. They may cost the client its rights.
func claims(headers []string) bool { return len(headers) > 0 && headers[0] == "X-Forwarded-For" }

func statusIf(allowed bool) int {
	if allowed {
		return 200
	}
	return 403
}

// expectClient requires that policies, SSE-C, links and logs see the real client of p.
func (s *store) expectClient(t *testing.T, p *proxy) {
	t.Helper()
	c, secure := p.from(s.client), p.certificate != nil
	for _, headers := range s.forgeries() {
		for bucket, allowed := range map[string]bool{"internal": false, "deny-client": false, "allow-client": true, "tls-only": secure} {
			if !allowed || !claims(headers) {
				c.send(t, "GET", "/"+bucket+"/key", "", headers...).expect(t, statusIf(allowed))
			}
		}
	}
	for bucket, allowed := range map[string]bool{"internal": true, "deny-client": true, "allow-client": false} {
		p.from(s.internal).send(t, "GET", "/"+bucket+"/key", "").expect(t, statusIf(allowed))
	}

	id := `"` + c.send(t, "GET", "/internal/key", "").Header.Get("X-Amz-Request-Id") + `"`
	s.awaitLine(t, s.auditLog, id, `"remote":"`+s.client+":")
	s.awaitLine(t, s.Logs()[0], strings.Trim(id, `"`), "remote="+s.client+":")

	key := []byte(strings.Repeat("k", 32))
	sum, encode := md5.Sum(key), base64.StdEncoding.EncodeToString
	const sse = "x-amz-server-side-encryption-customer-"
	ssec := []string{sse + "algorithm", "AES256", sse + "key", encode(key), sse + "key-md5", encode(sum[:])}
	put := c.signed(t, "PUT", "/open/secret", "plaintext", ssec...)
	if secure {
		put.expect(t, 200)
		c.signed(t, "GET", "/open/secret", "", ssec...).expect(t, 200, "plaintext")
	} else {
		put.expect(t, 400, "Use HTTPS", "OBJ_TRUSTED_PROXIES")
	}

	upload := "uploadId=" + sigv4.EscapeQuery(find(t, `<UploadId>(.*)</UploadId>`, c.signed(t, "POST", "/open/parts?uploads=", "").expect(t, 200).body))
	etag := c.signed(t, "PUT", "/open/parts?partNumber=1&"+upload, "part").expect(t, 200).Header.Get("ETag")
	c.signed(t, "POST", "/open/parts?"+upload, "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"+etag+"</ETag></Part></CompleteMultipartUpload>").
		expect(t, 200, "<Location>"+p.s3+"/open/parts</Location>")
}

func find(t *testing.T, pattern, text string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("%s is not in:\n%s", pattern, text)
	}
	return match[1]
}

func TestNodesSeeTheClientOfATrustedProxy(t *testing.T) {
	t.Parallel()
	for _, https := range []bool{false, true} {
		s, ca := startStore(t, 1, https, trusted), ""
		if https {
			ca = s.node.TLS.File
		}
		for _, scheme := range []string{"http", "https"} {
			t.Run(fmt.Sprintf("%s,nodeTLS=%t", scheme, https), func(t *testing.T) {
				eachProgram(t, func(t *testing.T, program string) {
					s.expectClient(t, start(t, setup{program: program, scheme: scheme, nodes: []string{s.node.S3()}, ca: ca}))
				})
			})
		}
		for _, headers := range s.forgeries() {
			s.direct(s.client).send(t, "GET", "/internal/key", "", headers...).expect(t, 403)
			if !https || !claims(headers) {
				s.direct(s.client).send(t, "GET", "/tls-only/key", "", headers...).expect(t, statusIf(https))
			}
		}
		// A trusted proxy that states nothing, as nginx does by default.
		for bucket, allowed := range map[string]bool{"open": true, "internal": false, "deny-client": false, "tls-only": false} {
			s.direct(proxySource).send(t, "GET", "/"+bucket+"/key", "").expect(t, statusIf(allowed))
		}
	}
}

func TestNodesSeeTheClientOfAChain(t *testing.T) {
	t.Parallel()
	s := startStore(t, 1, false, trusted)
	eachProgram(t, func(t *testing.T, first string) {
		second := map[string]string{haproxy: nginx, nginx: haproxy}[first]
		for _, innerScheme := range []string{"http", "https"} {
			inner, ca := start(t, setup{program: second, scheme: innerScheme, nodes: []string{s.node.S3()}, outerProxy: innerScheme == "http"}), ""
			if inner.certificate != nil {
				ca = inner.certificate.File
			}
			t.Run("without,"+innerScheme, func(t *testing.T) { s.expectClient(t, inner) })
			for _, scheme := range []string{"http", "https"} {
				t.Run(scheme+","+innerScheme, func(t *testing.T) {
					s.expectClient(t, start(t, setup{program: first, scheme: scheme, nodes: []string{inner.s3}, ca: ca}))
				})
			}
		}
	})
}

// nginx reads a header with underscores in its name as if they were hyphens.
func TestUnderscoresForgeNoSchemeInAChain(t *testing.T) {
	t.Parallel()
	s := startStore(t, 1, false, trusted)
	for _, innerScheme := range []string{"http", "https"} {
		inner, ca := start(t, setup{program: nginx, scheme: innerScheme, nodes: []string{s.node.S3()}, outerProxy: innerScheme == "http"}), ""
		if inner.certificate != nil {
			ca = inner.certificate.File
		}
		t.Run(innerScheme, func(t *testing.T) {
			c := start(t, setup{program: haproxy, scheme: "http", nodes: []string{inner.s3}, ca: ca}).from(s.client)
			for _, name := range []string{"X_Forwarded_Proto", "X-Forwarded_Proto", "X_Forwarded-Proto"} {
				c.send(t, "GET", "/open/key", "", name, "https").expect(t, 200)
				c.send(t, "GET", "/tls-only/key", "", name, "https").expect(t, 403)
			}
		})
	}
}

func TestStatusWarnsOfAnUnlistedProxyUntilItIsListed(t *testing.T) {
	t.Parallel()
	s := startStore(t, 2, false)
	p := start(t, setup{program: haproxy, scheme: "http", nodes: []string{s.node.S3()}})
	status := func() (info string) { // of the other node, once it has heard from the first
		must.Succeed(t, s.Await(t.Context(), "a healthy cluster", func() error {
			if info = s.admin(t, "info", "--endpoint", s.Nodes[1].Admin()); !strings.HasPrefix(info, "HEALTHY") {
				return errors.New(info)
			}
			return nil
		}))
		return info
	}
	p.from(s.client).send(t, "GET", "/open/key", "").expect(t, 200)
	s.direct(s.client).send(t, "GET", "/internal/key", "").expect(t, 403)
	if info := status(); strings.Contains(info, "OBJ_TRUSTED_PROXIES") {
		t.Errorf("no condition has judged a forwarded request:\n%s", info)
	}

	p.from(s.client).send(t, "GET", "/allow-client/key", "").expect(t, 403)
	for _, bucket := range []string{"internal", "deny-client"} { // both allow the proxy's address
		p.from(s.internal).send(t, "GET", "/"+bucket+"/key", "").expect(t, 200, "data")
		p.from(s.client).send(t, "GET", "/"+bucket+"/key", "", "X-Forwarded-For", s.internal).expect(t, 403, "OBJ_TRUSTED_PROXIES")
	}
	find(t, `(warning: on node n1, .* from 127\.0\.0\.1, which OBJ_TRUSTED_PROXIES does not list.*never list an address that you do not run)`, status())

	s.node.Kill()
	s.node.Env = append(s.node.Env, trusted)
	must.Succeed(t, s.node.Start())
	must.Succeed(t, s.AwaitReady(t.Context()))
	p = start(t, setup{program: haproxy, scheme: "http", nodes: []string{s.node.S3()}}) // the first may count the node as down
	p.from(s.client).send(t, "GET", "/allow-client/key", "").expect(t, 200)
	if info := status(); strings.Contains(info, "OBJ_TRUSTED_PROXIES") {
		t.Errorf("the proxy is listed:\n%s", info)
	}
}

func TestTheConsoleAndTheAdminPortSeeTheClient(t *testing.T) {
	t.Parallel()
	s := startStore(t, 1, false, trusted)
	s.admin(t, "policy", "put", "office", must.TempFile(t, `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Action": ["admin:*", "s3:*"], "Resource": "*",
		 "Condition": {"IpAddress": {"aws:SourceIp": "`+s.internal+`"}, "Bool": {"aws:SecureTransport": "true"}}}]}`))
	created := s.admin(t, "user", "add", "alice", "--policy", "office")
	key, secret := find(t, `AWS_ACCESS_KEY_ID=(\S+)`, created), find(t, `AWS_SECRET_ACCESS_KEY=(\S+)`, created)

	for address, allowed := range map[string]bool{s.internal: true, s.client: false} {
		newClient(s.node.Admin(), nil, proxySource).signedBy(t, testclient.Client{AccessKey: key, SecretKey: secret}, "GET", "/v1/info", "",
			"x-forwarded-for", address, "x-forwarded-proto", "https").expect(t, statusIf(allowed))
	}
	s.awaitLine(t, s.auditLog, `"api":"admin"`, `"remote":"`+s.client+":")

	eachProgram(t, func(t *testing.T, program string) {
		p := start(t, setup{program: program, scheme: "https", nodes: []string{s.node.S3()}})
		for address, allowed := range map[string]bool{s.internal: true, s.client: false} {
			browser := newClient(p.console, p.certificate, address)
			browser.send(t, "GET", "/metrics", "").expect(t, 302)
			cookie := browser.send(t, "POST", "/console/sign-in", url.Values{"access-key": {key}, "secret-key": {secret}}.Encode(),
				"Content-Type", "application/x-www-form-urlencoded", "Origin", p.console).expect(t, 303).Cookies()[0]
			if !cookie.Secure {
				t.Errorf("the cookie is %v", cookie)
			}
			s.awaitLine(t, s.auditLog, "console:SignIn", `"remote":"`+address+":")
			session := []string{"Cookie", cookie.Name + "=" + cookie.Value, "X-Forwarded-For", s.internal}
			browser.send(t, "GET", "/console/download?bucket=internal&key=key", "", session...).expect(t, statusIf(allowed))
			browser.send(t, "GET", "/console/users", "", session...).expect(t, statusIf(allowed))
			if allowed {
				browser.send(t, "GET", "/console/share?bucket=internal&key=key", "", session...).expect(t, 200, p.s3)
			}
		}
	})
}
