package main

import (
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

func TestEveryFlagUsesASharedParser(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if _, ok := f.Value.(*parse.Value); !ok {
				t.Errorf("%s --%s is not defined with internal/base/parse", c.CommandPath(), f.Name)
			} else if err := f.Value.Set(" " + f.DefValue + "\r"); err != nil && f.DefValue != "" {
				t.Errorf("%s --%s: %v", c.CommandPath(), f.Name, err)
			}
		})
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(newRoot(env{}))
}

func TestConfigShowsWhatItUnderstood(t *testing.T) {
	for typed, want := range map[string]string{
		"OBJ_ACCESS_LOG=ON": "on", "\ufeffOBJ_ACCESS_LOG=yes\r": "on", "OBJ_LOG_LEVEL=INFO ": "info", "OBJ_TOKEN_TTL=7d": "168h",
		"OBJ_RDMA_MIN_SIZE=1MB": "1000000", "OBJ_RDMA_MIN_SIZE=1M": "1000000", "OBJ_RDMA_MIN_SIZE=1Mi": "1MiB", "OBJ_RDMA_MIN_SIZE=1 MiB": "1MiB",
		"OBJ_PUT_BUFFER_BYTES=1.5GiB": "1536MiB", "OBJ_S3_RDMA=ON": "auto", "OBJ_S3_RDMA=true": "auto",
	} {
		name, _, _ := strings.Cut(parse.Trim(typed), "=")
		_, out, errs := run(t, []string{typed}, "config", "--json=no")
		if !strings.Contains(strings.Join(strings.Fields(out), " "), name+" "+want+" ") {
			t.Errorf("%q is not shown as %s: %s%s", typed, want, errs, out)
		}
	}
}

func TestAdminCommandsTakeInputAsTyped(t *testing.T) {
	url, _ := adminServer(t, nil)
	aws := []string{"AWS_ACCESS_KEY_ID=root\r", "AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=us-east-1\r", "AWS_ENDPOINT_URL=unused/here"}
	for _, endpoint := range []string{url + "/", strings.TrimPrefix(url, "http://"), url + ", " + url} {
		if _, out, errs := run(t, aws, "cluster", "token", "--ttl", "7d", "--endpoint", endpoint); out != "objt1.168h0m0s\n" {
			t.Errorf("%s: %s%s", endpoint, out, errs)
		}
	}
	code, _, errs := run(t, append(aws, "AWS_SECRET_ACCESS_KEY=hush\r"), "admin", "info", "--endpoint", url)
	if code != exitUsage || !strings.Contains(errs, "AWS_SECRET_ACCESS_KEY: ") || strings.Contains(errs, "hush") {
		t.Errorf("a secret with a line ending: status %d: %s", code, errs)
	}
	if _, _, errs := run(t, aws, "admin", "info", "--endpoint", strings.Replace(url, "http", "https", 1)); !strings.Contains(errs, "use http://") {
		t.Errorf("https:// for a port without TLS: %s", errs)
	}
	secure := httptest.NewTLSServer(nil)
	defer secure.Close()
	if _, _, errs := run(t, aws, "admin", "info", "--endpoint", secure.Listener.Addr().String()); !strings.Contains(errs, "requires TLS") {
		t.Errorf("no scheme for a port with TLS: %s", errs)
	}
}

func TestServerRefusesBadAddressesBeforeItStarts(t *testing.T) {
	for args, want := range map[string]string{
		"--join 127.0.0.1:1/x": "it has a path", "--join 127.0.0.1:99999": "65535", "--join http://u:hush@127.0.0.1": "password",
		"--s3 https://127.0.0.1": "needs a certificate", "--admin http://127.0.0.1 --tls-cert c": "only HTTPS", "--gossip https://127.0.0.1": "remove https://",
	} {
		line := append(serverCommand(t), t.TempDir(), "--token-file", "unused")
		code, _, errs := run(t, nil, append(line, strings.Fields(args)...)...)
		if code != exitUsage || !strings.Contains(errs, want) || strings.Contains(errs, "hush") {
			t.Errorf("%s: status %d, %q; want %q", args, code, errs, want)
		}
	}
}

func TestCredentialFilesAreReadOrTheCauseIsNamed(t *testing.T) {
	const good = "{\r\n\"access_key\": \"root\",\r\n\"secret_key\": \"hush\"}\r\n\r\n"
	a := access{dir: t.TempDir(), port: adminPort}
	path := filepath.Join(a.dir, "credentials.json")
	utf16 := "\xff\xfe" + strings.Join(strings.Split(good, ""), "\x00") + "\x00"
	for _, c := range []struct{ text, cause string }{
		{good, ""}, {"\ufeff" + good, ""}, {utf16, ""}, {"", "is empty"}, {good[:20], "truncated"}, {"[]", "JSON object"},
		{strings.Replace(good, `"hush"`, "hush", 1), "line 3"}, {strings.Replace(good, "hush", "hush ", 1), "whitespace"},
		{`{"access_key": "root"}`, "secret_key is missing"}, {`{"secret_key": 1}`, "secret_key must be of type string"},
	} {
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := a.resolve(env{})
		if c.cause == "" {
			if err != nil || r.accessKey != "root" || r.secretKey != "hush" {
				t.Errorf("%q: got %+v, %v", c.text, r, err)
			}
		} else if err == nil || !strings.HasPrefix(err.Error(), path) || !strings.Contains(err.Error(), c.cause) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: got %v, want the path and %q", c.text, err, c.cause)
		}
	}
}

func TestCommonMistakesGetTheFix(t *testing.T) {
	url, dir := adminServer(t, nil)
	_, failing := adminServer(t, errors.Join(oerr.Errorf("node.info", oerr.Internal, "one"), oerr.Errorf("node.info", oerr.Internal, "two")))
	secure := httptest.NewTLSServer(nil)
	defer secure.Close()
	for _, tc := range []struct{ line, want string }{
		{"healthcheck --endpoint " + url, "use the S3 port"},
		{"healthcheck --endpoint http://" + secure.Listener.Addr().String(), "requires TLS; pass --endpoint " + secure.URL},
		{"healthcheck --endpoint " + strings.Replace(url, "http", "https", 1), "has no TLS; pass --endpoint " + url},
		{"admin info --dir " + dir + "/dev.json", "is a file; use its folder, " + dir},
		{"admin info --dir " + dir + " --endpoint " + secure.URL, "SSL_CERT_FILE"},
		{"admin info --dir " + dir + " --endpoint " + strings.Replace(secure.URL, "127.0.0.1", "localhost", 1), "a name that the certificate lists"},
		{"admin info --dir " + failing, ": one\nobjstore: two\n"},
		{"bench --dir " + dir, "--op is required"},
		{"rdma-bench --dir " + dir, "--op is required"},
	} {
		if code, _, errs := run(t, nil, strings.Fields(tc.line)...); code == exitOK || !strings.Contains(errs, tc.want) {
			t.Errorf("%s: status %d, %q; want %q", tc.line, code, errs, tc.want)
		}
	}
}

func TestBenchmarksUseTheDevClusterOnlyIfNothingElseIsConfigured(t *testing.T) {
	url, dir := adminServer(t, nil)
	t.Chdir(t.TempDir())
	if err := os.Symlink(dir, devDir); err != nil {
		t.Fatal(err)
	}
	for environ, want := range map[string]bool{
		"": true, "AWS_ENDPOINT_URL=http://127.0.0.1:1": false, "AWS_ENDPOINT_URL_S3=http://127.0.0.1:1": false,
		"AWS_ACCESS_KEY_ID=root AWS_SECRET_ACCESS_KEY=secret": false,
	} {
		r, err := (&access{port: "S3"}).resolve(env{environ: strings.Fields(environ)})
		if got := err == nil && slices.Contains(r.s3, url); got != want {
			t.Errorf("%q: endpoints %v, error %v", environ, r.s3, err)
		}
	}
}

func TestConfigChecksTheDevicesThatANodeWouldOpen(t *testing.T) {
	for _, devices := range []string{"mlx5_0:x", "mlx5_0:0", "mlx5_0,mlx5_1@10.1.0", "@10.1.0.1"} {
		// A node without RDMA ignores the setting, and must keep starting.
		for internode, want := range map[string]int{"on": exitUsage, "unchecked": exitUsage, "off": exitOK} {
			if code, _, errs := run(t, []string{"OBJ_RDMA_INTERNODE=" + internode, "OBJ_RDMA_DEVICES=" + devices}, "config"); code != want {
				t.Errorf("%s with RDMA %s: status %d, want %d: %s", devices, internode, code, want, errs)
			}
		}
	}
}
