package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// Each of these used to succeed with another meaning: a key that never expires, a right that
// stays, or a change to the cluster that the environment names.
func TestAnEmptyOrRepeatedFlagDoesNotChangeACommandsMeaning(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		_, _ = fmt.Fprint(w, "{}")
	}))
	defer server.Close()
	environ := []string{"AWS_ACCESS_KEY_ID=MYKEY", "AWS_SECRET_ACCESS_KEY=secret", adminEndpointSetting + "=" + server.URL}
	const empty, twice, accepted = "is empty", "only once", ""
	for line, want := range map[string]string{
		"user remove a --endpoint=":                         empty,
		"user remove a --dir=":                              empty,
		"user remove a --dir= --endpoint=":                  empty,
		"user remove a --dir= --endpoint " + server.URL:     accepted,
		"user add a --expires=":                             empty,
		"user add a --expires 1d --expires never":           accepted,
		"user add a --key-file=":                            empty,
		"user add a --rdma-networks=":                       empty,
		"user add a --max-buckets=":                         empty,
		"user add a --max-policy-bytes=":                    empty,
		"user add a --bucket-quota=":                        empty,
		"user add a --policy read-write --policy=":          empty,
		"user add a --group=":                               empty,
		"user add a --bucket=":                              empty,
		"user add a --group g --policy p --bucket b":        accepted,
		"user set a --bucket b --access=":                   empty,
		"user set a --remove-bucket= --remove-bucket b":     empty,
		"user set a --group g --remove-group=":              empty,
		"user set a --rdma-networks ::1 --rdma-networks ::": twice,
		"group set g --policy p --remove-policy=":           empty,
		"group set g --policy p --remove-kms-key=":          empty,
		"key create a --expires=":                           empty,
		"key rotate-root --key-file=":                       empty,
		"bucket add b --owner=":                             empty,
		"bucket add b --quota=":                             empty,
		"provider put p --issuer i --audience=":             empty,
		"provider put p --issuer i --keys-file=":            empty,
		"provider put p --issuer i --keys-url=":             empty,
		"provider put p --issuer i --issuer-ca=":            empty,
		"policy detach p --user a --user b":                 twice,
		"policy attach p --group a --group b":               twice,
		"policy detach p --user a --user a --group=":        accepted,
		"kms abandon k --bucket a --bucket b":               twice,
	} {
		requests.Store(0)
		code, _, errs := run(t, environ, strings.Fields("admin "+line)...)
		refused := code == exitUsage && requests.Load() == 0 && strings.Contains(errs, want)
		if (want == accepted && code != exitOK) || (want != accepted && !refused) {
			t.Errorf("%s: exit status %d after %d requests, %q; want %q", line, code, requests.Load(), errs, want)
		}
	}
}

// An unset variable in a script used to send the data to the store that the environment names.
func TestAnEmptyEndpointDoesNotMeanTheDefaultStore(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()
	environ := []string{"AWS_ACCESS_KEY_ID=MYKEY", "AWS_SECRET_ACCESS_KEY=secret", "AWS_ENDPOINT_URL=" + server.URL}
	upload := "cp main.go s3://bucket/ --no-rdma"
	for line, refused := range map[string]bool{
		upload + " --endpoint=":                         true,
		upload + " --endpoint-url=":                     true,
		upload + " --dir=":                              true,
		upload + " --dir= --endpoint-url " + server.URL: false,
		upload:                            false,
		"bench --op put --endpoint=":      true,
		"rdma-bench --op put --endpoint=": true,
		"migrate --anonymous --endpoint= " + server.URL + "/bucket": true,
	} {
		requests.Store(0)
		code, _, errs := run(t, environ, strings.Fields(line)...)
		if refused != (code == exitUsage && strings.Contains(errs, "is empty")) || refused != (requests.Load() == 0) {
			t.Errorf("%s: exit status %d after %d requests, %q", line, code, requests.Load(), errs)
		}
	}
}
