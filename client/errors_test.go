package client_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"objstore/client"
)

func TestErrorsSayWhetherAWriteMayHaveHappened(t *testing.T) {
	s3Error := func(status int, code string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
		}
	}
	succeed := func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("ETag", `"stored"`) }
	for _, test := range []struct {
		name             string
		server           http.HandlerFunc
		size             int
		unknown, invalid bool
	}{
		{name: "success", server: succeed},
		{name: "more than the buffer holds", server: succeed, size: 2, invalid: true},
		{name: "refusal", server: s3Error(http.StatusForbidden, "AccessDenied")},
		{name: "not implemented", server: s3Error(http.StatusNotImplemented, "NotImplemented")},
		{name: "server error", server: s3Error(http.StatusServiceUnavailable, "ServiceUnavailable"), unknown: true},
		{name: "timeout in a proxy", server: s3Error(http.StatusRequestTimeout, ""), unknown: true},
		{name: "success from a proxy", server: func(http.ResponseWriter, *http.Request) {}, unknown: true},
		{name: "no response", server: func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, unknown: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			server := httptest.NewServer(test.server)
			defer server.Close()
			c, err := client.New(client.Config{Endpoint: server.URL, AccessKey: "key", SecretKey: "secret", HTTPOnly: true})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			buffer, err := c.Alloc(1)
			if err != nil {
				t.Fatal(err)
			}
			defer buffer.Close()
			_, err = c.Put(t.Context(), "bucket", "key", buffer, test.size)
			if unknown, invalid := client.IsOutcomeUnknown(err), client.IsInvalidArgument(err); unknown != test.unknown || invalid != test.invalid {
				t.Errorf("%v: outcome unknown %t, invalid argument %t; want %t, %t", err, unknown, invalid, test.unknown, test.invalid)
			}
		})
	}
}

func TestAProxysPageAcknowledgesNothing(t *testing.T) {
	for body, stored := range map[string]bool{"<html><body>Please sign in</body></html>": false, "<Result><UploadId>1</UploadId></Result>": true} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
		t.Cleanup(server.Close)
		c, err := client.New(client.Config{Endpoint: server.URL, AccessKey: "key", SecretKey: "secret", HTTPOnly: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_, started := c.StartUpload(t.Context(), "bucket", "key")
		for _, err := range []error{started, c.Delete(t.Context(), "bucket", "key"), c.CreateBucket(t.Context(), "bucket")} {
			if (err == nil) != stored || client.IsOutcomeUnknown(err) == stored {
				t.Errorf("%s: %v", body, err)
			}
		}
	}
}
