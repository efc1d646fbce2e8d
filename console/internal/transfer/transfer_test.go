package transfer

import (
	"mime"
	"testing"
)

func TestLinksAreSignedForTheHostThatABrowserSends(t *testing.T) {
	for typed, want := range map[string]string{
		"n1":                          "http://n1:9000",
		" https://S3.Example.NET/ ":   "https://s3.example.net",
		"https://s3.example.net:443":  "https://s3.example.net",
		"http://s3.example.net:80":    "http://s3.example.net",
		"http://s3.example.net:8080":  "http://s3.example.net:8080",
		"https://[2001:db8::80]:9000": "https://[2001:db8::80]:9000",
	} {
		if got, err := parseEndpoint(typed); err != nil || got.String() != want {
			t.Errorf("%q gives %v, %v; want %s", typed, got, err, want)
		}
	}
}

func FuzzEveryKeyIsAnAttachment(f *testing.F) {
	for _, key := range []string{"a/b.html", "folder/", "/", "a\"; inline\r\nSet-Cookie: x", "käse 100%"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		kind, params, err := mime.ParseMediaType(disposition(key))
		if err != nil || kind != "attachment" || len(params) != 1 || params["filename"] == "" {
			t.Errorf("%q gives %s: %v", key, disposition(key), err)
		}
	})
}
