package client

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

const testCustomerKey = "0123456789abcdefghijklmnopqrstuv"

func TestUnsafeEncryptionIsRefusedBeforeAnyRequest(t *testing.T) {
	for _, test := range []struct {
		endpoint   string
		encryption *Encryption
		want       string
	}{
		{"https://127.0.0.1:1,127.0.0.1:2", SSEC([]byte(testCustomerKey)), "use https://"},
		{"https://127.0.0.1:1", SSEC([]byte(testCustomerKey + "\n")), "33 bytes"},
		{"https://127.0.0.1:1", SSEC(nil), "0 bytes"},
		{"https://127.0.0.1:1", SSEKMS("a\r\nb", nil), "KMS key"},
		{"https://127.0.0.1:1", &Encryption{}, "is empty"},
	} {
		cfg := Config{Endpoint: test.endpoint, AccessKey: "a", SecretKey: "b", HTTPOnly: true}
		c, err := New(cfg)
		must(t, err)
		_, viewErr := c.WithEncryption(test.encryption)
		must(t, c.Close())
		cfg.Encryption = test.encryption
		_, newErr := New(cfg)
		for _, err := range []error{viewErr, newErr} {
			if !IsInvalidArgument(err) || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
		}
	}
}

func TestACustomerKeyIsNeitherRedirectedNorPrinted(t *testing.T) {
	plain := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the redirect was followed")
	}))
	defer plain.Close()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", plain.URL)
		w.WriteHeader(http.StatusTemporaryRedirect)
		fmt.Fprintf(w, "<Error><Message>got %s</Message></Error>", r.Header.Get(customerKeyHeader))
	}))
	defer server.Close()
	e := SSEC([]byte(testCustomerKey))
	c := clientOf(t, Config{Endpoint: server.URL, HTTPOnly: true, Encryption: e})
	c.nodes.all()[0].plain.http.Transport = server.Client().Transport
	for _, operation := range []string{"get", "put", "part", "complete"} {
		if err := runOperation(t, c, operation); !strings.Contains(fmt.Sprint(err), "got [redacted]") {
			t.Errorf("%s: %v", operation, err)
		}
	}
	text := fmt.Sprintf("%v %+v %#v %+v", e, *e, e, c.cfg)
	if strings.Contains(text, testCustomerKey) ||
		strings.Contains(text, base64.StdEncoding.EncodeToString([]byte(testCustomerKey))) {
		t.Errorf("the key is in %s", text)
	}
}
