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
	succeed := func(http.ResponseWriter, *http.Request) {}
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
