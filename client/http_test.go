package client

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
)

// A chunked body ends with an unexpected end when the connection breaks, which net/http reports as io.ErrUnexpectedEOF
// of the chunked reader: that must not pass for a whole body.
func TestABodyOfUnsaidLengthIsReadToItsEndOrNotAtAll(t *testing.T) {
	const room = 100_000
	body := bytes.Repeat([]byte("0123456789"), room/10+1)
	for _, c := range []struct {
		name  string
		n     int
		abort bool
		want  int // −1 for an error
	}{{"none", 0, false, 0}, {"shorter than the buffer", 4000, false, 4000}, {"as long as the buffer", room, false, room},
		{"longer", room + 1, false, -1}, {"cut off", 4000, true, -1}} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.(http.Flusher).Flush() // chunked from here on
			w.Write(body[:c.n])
			if c.abort {
				w.(http.Flusher).Flush()
				panic(http.ErrAbortHandler)
			}
		}))
		cl, err := New(Config{Endpoint: s.Listener.Addr().String(), AccessKey: "a", SecretKey: "b", HTTPOnly: true})
		if err != nil {
			t.Fatal(err)
		}
		b, err := cl.Alloc(room)
		if err != nil {
			t.Fatal(err)
		}
		res, err := cl.Get(context.Background(), "bucket", "key", b, 0, 0)
		if err != nil && c.want >= 0 || err == nil && (res.Bytes != int64(c.want) || !bytes.Equal(b.Bytes()[:c.n], body[:c.n])) {
			t.Errorf("%s: %+v, %v, expected %d bytes", c.name, res, err, c.want)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if err := cl.Close(); err != nil {
			t.Error(err)
		}
		s.Close()
	}
}

func TestADeclineHasItsReason(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{"<Error><Code>NotImplemented</Code><Reason>busy</Reason></Error>", "busy"},
		{"<Error><Code>NotImplemented</Code></Error>", "NotImplemented"},
		{"", noReason},
	} {
		w := httptest.NewRecorder()
		w.Header().Set(replyHeader, "501")
		w.WriteHeader(501)
		w.Body = bytes.NewBufferString(c.body)
		if out, err := judge(w.Result(), false, 10); err != nil || !out.declined || out.reason != c.want {
			t.Errorf("%q: %+v, %v, expected %s", c.body, out, err, c.want)
		}
	}
}
