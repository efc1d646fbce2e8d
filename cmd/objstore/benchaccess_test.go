package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestBenchmarksFailOverAndSaySo(t *testing.T) {
	// This node dies in the middle of every response.
	broken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_, _ = w.Write([]byte("partial"))
			w.(http.Flusher).Flush()
		}
		panic(http.ErrAbortHandler)
	}))
	defer broken.Close()
	for _, line := range []string{
		"bench --size 1KiB --objects 2 --duration 10ms",
		"rdma-bench --via http --sizes 1KiB --count 8 --shared-buffer --verify",
	} {
		aws := keep(t, func(string) bool { return false })
		aws[2] += "," + broken.URL
		code, out, errs := run(t, aws, strings.Fields(line+" --op get --all-addresses --json")...)
		if code != exitNotAsAsked || !strings.Contains(out, `"errors": 0`) || !strings.Contains(errs, broken.Listener.Addr().String()) {
			t.Errorf("%s: exit status %d: %s%s", line, code, out, errs)
		}
	}
}

func TestABadCredentialProcessIsNamedWithoutItsOutput(t *testing.T) {
	aws := keep(t, func(string) bool { return false })
	for command, want := range map[string]string{"exit 7": "exit status 7", "echo hunter2": "must print JSON", "yes hunter2": "--credential-process"} {
		code, _, errs := run(t, aws[2:], "bench", "--op", "put", "--credential-process", command)
		if code != exitFailed || !strings.Contains(errs, want) || strings.Contains(errs, "hunter2") {
			t.Errorf("%s: exit status %d: %s", command, code, errs)
		}
	}
}

func FuzzCredentialOutput(f *testing.F) {
	const keys = `{"Version":1,"AccessKeyId":"a","SecretAccessKey":"b","SessionToken":"c","Expiration":"2030-01-01T00:00:00+00:00"}`
	for _, seed := range []string{keys, `{"Credentials":` + keys + `}`} {
		if c, err := new(credentialOutput(seed)).parse(); err != nil || c.SessionToken != "c" || c.Expires.Unix() != 1893456000 {
			f.Errorf("%s: %+v, %v", seed, c, err)
		}
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := new(credentialOutput(text)).parse(); err == nil && (c.AccessKey == "" || c.SecretKey == "") {
			t.Errorf("%q gives %+v", text, c)
		}
	})
}
