package target

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/edge/arn"
)

func TestURLs(t *testing.T) {
	for _, c := range []struct {
		kind       arn.Kind
		text, want string // want is "ORIGIN PATH", or a part of the error
	}{
		{arn.S3, " HTTPS://DR.example:443/\r\n", "https://dr.example "},
		{arn.S3, "http://[::1]:09000", "http://[::1]:9000 "},
		{arn.S3, "dr.example:9000", "must start with https://"},
		{arn.S3, "https://dr.example/hunter2", "takes no path"},
		{arn.S3, "https://key:12/hunter2@dr.example", "--key-file"},
		{arn.S3, "https://dr.example:70000", "port"},
		{arn.Webhook, "https://h.example/a%2Fb/@c?k=v#x", "https://h.example /a%2Fb/@c?k=v"},
		{arn.Webhook, "https://h.example?k=v", "https://h.example /?k=v"},
		{arn.Webhook, "https://u:hunter2@h.example", "--key-file"},
		{arn.Webhook, "https://h.example/?hunter2 x", "percent-encode"},
		{arn.Webhook, "https://h.example/%zz/hunter2", "must start with"},
		{arn.Webhook, "file:///hunter2", "must start with"},
		{arn.NATS, "a.example, tls://b.example:1", "nats://a.example:4222,tls://b.example:1 "},
		{arn.NATS, "a.example,", "must start with nats://"},
		{arn.NATS, "http://a.example", "must start with nats://"},
		{arn.NATS, "hunter2@a.example", "--key-file"},
		{arn.NATS, "a.example/objects", "--subject"},
	} {
		origin, path, err := splitURL(c.kind, c.text)
		if (err == nil && origin+" "+path != c.want) || (err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2"))) {
			t.Errorf("%q: %q, %q, %v", c.text, origin, path, err)
		}
	}
}

func FuzzSplitURL(f *testing.F) {
	f.Add("https://H.example:443/a b?c=d")
	f.Add("a,tls://[::1]:2")
	f.Fuzz(func(t *testing.T, text string) {
		for _, kind := range []arn.Kind{arn.S3, arn.Webhook, arn.NATS} {
			if origin, path, err := splitURL(kind, text); err == nil {
				if o, p, err := splitURL(kind, origin+path); o != origin || p != path || strings.ContainsAny(origin, "@?#") || !isWord(origin) {
					t.Errorf("%q became %q %q, and then %q %q, %v", text, origin, path, o, p, err)
				}
			}
		}
	})
}

func TestExplainHidesSecretsAndKeepsTheCause(t *testing.T) {
	e := Endpoint{Name: "hook", Kind: arn.Webhook, URL: "https://events.example/events?k=hunter2", Token: "ab//hunter2"}
	err := e.Explain(e.Explain(&url.Error{Op: "Post", URL: e.URL, Err: syscall.ECONNREFUSED}))
	const want = `Post "https://events.example/***": connection refused: check the host and port, and that the service is running`
	if err.Error() != want || !errors.Is(err, syscall.ECONNREFUSED) {
		t.Error(err)
	}
	echo := e.Explain(errors.New("404: no /events?k=hunter2 for ab//hunter2"))
	if text := fmt.Sprintf("%v %+v %#v", echo, e, &e); strings.Contains(text, "hunter2") {
		t.Error(text)
	}
	e.User, e.Password = "me", "hunter2"
	if err := e.Explain(errors.New("401: Basic bWU6aHVudGVyMg==")); err.Error() != "401: Basic ***" {
		t.Error(err)
	}
}
