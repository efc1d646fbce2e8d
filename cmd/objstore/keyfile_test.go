package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
)

// sentWithFile runs an admin command whose last flag takes a file with this text. It returns the body of the first request.
func sentWithFile(t *testing.T, line, text string) (body string, code int, errs string) {
	bodies := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- r.Method + " " + string(body)
		_, _ = io.WriteString(w, "{}")
	}))
	defer server.Close()
	code, _, errs = run(t, anyKey, append(strings.Fields("admin "+line), must.TempFile(t, text), "--endpoint", server.URL)...)
	if len(bodies) > 0 {
		body = <-bodies
	}
	return body, code, errs
}

func TestNoCommandStoresShellSyntaxAsASecret(t *testing.T) {
	const start = "export AWS_ACCESS_KEY_ID=GUEST01\nexport AWS_SECRET_ACCESS_KEY="
	for _, line := range []string{"user add a", "key create a", "key rotate-root", "target add t --s3 http://127.0.0.1:1", "target set t"} {
		for _, text := range []string{start + "${hush}", start + `"$hush"`, start + "$(cat hush)", start + "`cat hush`", start + "hush # staging",
			start + "'hush' # 'staging'", "AWS_ACCESS_KEY_ID=$hush\nAWS_SECRET_ACCESS_KEY=b", `{"accessKey":"a","secretKey":"${hush}"}`} {
			if body, code, errs := sentWithFile(t, line+" --key-file", text); body != "" || code != exitUsage ||
				!strings.Contains(errs, "nothing expands it") || strings.Contains(errs, "hush") {
				t.Errorf("%s with %q: status %d after the request %q: %s", line, text, code, body, errs)
			}
		}
		for text, want := range map[string]string{start + "'${a}#b'": "${a}#b", start + "a#b": "a#b",
			`{"accessKey":"a","secretKey":"pa$$#"}`: "pa$$#", `{"accessKey":"a","secretKey":"\u0024{a}"}`: "${a}"} {
			body, _, errs := sentWithFile(t, line+" --key-file", text)
			if line == "key rotate-root" && body != "" { // it begins with a query
				continue
			}
			if !strings.Contains(body, `"secret_key":"`+want+`"`) {
				t.Errorf("%s with %q sent %q: %s", line, text, body, errs)
			}
		}
	}
	const url = "http://127.0.0.1:1/hook"
	for text, want := range map[string]string{url + "?a=1;b=2\n": url + "?a=1;b=2", "'" + url + "/$a'": url + "/$a", url + "/${TOKEN}": "", url + " # a": ""} {
		if body, _, errs := sentWithFile(t, "target add t --webhook-file", text); (body == "") != (want == "") || !strings.Contains(body, want) {
			t.Errorf("%q: sent %q: %s", text, body, errs)
		}
	}
}

func TestAnImportKeepsTheExpiryOrRefuses(t *testing.T) {
	const lines, object = "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\n", `{"accessKey":"a","secretKey":"b",`
	const when, never, refused = "2140-01-01T00:00:00Z", "0001-01-01T00:00:00Z", ""
	for text, want := range map[string]string{
		object + `"expiration":"` + when + `"}`:         when,
		object + `"Expiry":"2140-01-01"}`:               when,
		object + `"expires_at":"` + when + `"}`:         when,
		object + `"expiration":"1970-01-01T00:00:00Z"}`: never,
		object + `"expiration":null,"expired":false}`:   never,
		object + `"expiration":"2020-01-01T00:00:00Z"}`: refused,
		object + `"expiration":"2140-01-01T00:00:00"}`:  refused,
		object + `"expires_in":3600}`:                   refused,
		object + `"SessionToken":"t"}`:                  refused,

		`{"AccessKeyId":"a","SecretAccessKey":"b","SessionToken":"t","Expiration":"2140-01-01T01:00:00+01:00"}`: when,
		`{"user":{"name":"u"},"key":` + object + `"expires":"` + when + `"}}`:                                   when,

		lines + "export AWS_CREDENTIAL_EXPIRATION='2140-01-01T00:00:00+00:00'": when,
		lines + "x_security_token_expires = 2140-01-01 00:00:00+00:00":         when,
		lines + "expiry=2150-01-01\n# It expires at " + when + ".":             when,
		lines + "#AWS_CREDENTIAL_EXPIRATION=2020-01-01\nAWS_SESSION_TOKEN=":    never,
		"[expiring]\n" + lines:                 never,
		lines + "AWS_CREDENTIAL_EXPIRATION=$T": refused,
		lines + "AWS_CREDENTIAL_EXPIRATION=":   refused,
		lines + "Expiration: " + when:          refused,
		lines + "aws_session_token = t":        refused,
	} {
		body, code, errs := sentWithFile(t, "key create a --key-file", text)
		var sent admin.KeyRequest
		_, document, _ := strings.Cut(body, " ")
		if want == refused {
			if body != "" || code != exitUsage || !strings.Contains(errs, "pass --expires") {
				t.Errorf("%s: status %d after the request %q: %s", text, code, body, errs)
			}
		} else if json.Unmarshal([]byte(document), &sent) != nil || sent.Expires.Format(time.RFC3339) != want {
			t.Errorf("%s: sent %q, want the expiry %s: %s", text, body, want, errs)
		}
		if body, _, errs := sentWithFile(t, "key create a --expires 2141-01-01 --key-file", text); !strings.Contains(body, "2141-01-01") {
			t.Errorf("%s: with --expires, sent %q: %s", text, body, errs)
		}
		if body, _, errs := sentWithFile(t, "key rotate-root --key-file", text); (body != "") != (want == never) {
			t.Errorf("%s: as root's key, sent %q: %s", text, body, errs)
		}
	}
}

func FuzzAPrintedKeyIsReadBack(f *testing.F) {
	for _, secret := range []string{"${A}", "$A", `it's#"$(a)"\`, "`a`;<b>&", `\u0024`, "expires"} {
		f.Add(secret, uint32(0))
		f.Add(secret, uint32(1<<31))
	}
	f.Fuzz(func(t *testing.T, secret string, seconds uint32) {
		if secret == "" || strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }) {
			file, _ := readKeyFile(secret)
			_, _ = file.expiry() // no key has such a secret, but any text may be a file
			return
		}
		key := admin.Key{AccessKey: "a", Secret: secret, User: "expiry-bot"}
		if seconds > 0 {
			key.Expires = time.Date(2140, 1, 1, 0, 0, int(seconds), 0, time.UTC)
		}
		for _, asJSON := range []bool{false, true} {
			var out strings.Builder
			s := &session{env: env{out: &out}, options: &adminOptions{json: asJSON}, reached: reached{s3: []string{defaultS3}}}
			must.Succeed(t, s.writeKey(t.Context(), key, admin.KeyRequest{}))
			file, err := readKeyFile(out.String())
			must.Succeed(t, err)
			if expires, err := file.expiry(); err != nil || file.secret != secret || !expires.Equal(key.Expires) {
				t.Errorf("%s is read as %+v: %v", &out, file, err)
			}
		}
	})
}

func TestANewClusterRefusesShellSyntaxAsRootsSecret(t *testing.T) {
	dir := t.TempDir()
	for secret, refused := range map[string]bool{"${ROOT_PASSWORD}": true, "$(ROOT_PASSWORD)": true, "pa$$word#1": false} {
		environ := []string{rootSecretSetting + "=" + secret}
		if err := firstStartError(t, environ, dir); (err != nil) != refused {
			t.Errorf("%s: %v", secret, err)
		}
		must.Succeed(t, firstStartError(t, environ, "--existing", dir))
		must.Succeed(t, firstStartError(t, environ, "--join", "127.0.0.1", "--token-file", "token", dir))
	}
	// init ends after these checks, because of the record of an earlier cluster or the missing token.
	initWith := func(environ []string, line string, flags ...string) string {
		file := must.TempFile(t, fmt.Sprintf("OBJSTORE_DIRS=%s\n%s\n", dir, line))
		must.WriteFile(t, recordPath(file), "earlier")
		_, _, errs := run(t, environ, append([]string{"init", "--env-file", file}, flags...)...)
		return errs
	}
	for written, refused := range map[string]bool{
		"${ROOT_PASSWORD}": true, "pa$$word": true, `"pa$word"`: true, `"\${A}"`: true, "`pwgen`": true, `pass\word`: true, "'a'#b": true, "a # b": true,
		"'${A}'": false, `"pa\$\$word"`: false, "pass#word&;": false, `"password" `: false, "": false,
	} {
		line := rootSecretSetting + "=" + written
		if errs := initWith(nil, line, "--bootstrap-expect", "1"); strings.Contains(errs, "line 2: OBJ_ROOT_SECRET_KEY has shell syntax") != refused {
			t.Errorf("%s: %s", written, errs)
		}
		if errs := initWith(nil, line, "--join", "127.0.0.1", "--token-file", "token"); strings.Contains(errs, "shell syntax") {
			t.Errorf("%s, which a join ignores: %s", written, errs)
		}
	}
	for secret, refused := range map[string]bool{"${A}": true, "pa$$word": false} {
		_, err := (&devOptions{dir: dir}).config(env{environ: []string{"OBJ_ROOT_ACCESS_KEY=root", rootSecretSetting + "=long" + secret}})
		if (err != nil) != refused {
			t.Errorf("dev with %s: %v", secret, err)
		}
	}
	if errs := initWith([]string{rootSecretSetting + "=${A}"}, "", "--bootstrap-expect", "1"); !strings.Contains(errs, "nothing has expanded") {
		t.Errorf("a secret from the environment: %s", errs)
	}
}

func TestAnImportDropsNoRestriction(t *testing.T) {
	for field, refused := range map[string]bool{`"accountStatus":"off"`: true, `"Status":"Inactive"`: true, `"policy":{"Statement":[]}`: true,
		`"accountStatus":"on"`: false, `"status":"success"`: false, `"policy":null`: false, `"policy":{},"impliedPolicy":true`: false} {
		if body, _, errs := sentWithFile(t, "key create a --key-file", `{"accessKey":"a","secretKey":"b",`+field+"}"); (body == "") != refused {
			t.Errorf("%s: sent %q: %s", field, body, errs)
		}
	}
}
