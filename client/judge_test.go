package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/internal/edge/sigv4"
)

func TestAnAnswerIsTakenForDoneOnlyWhenAllOfItSaysSo(t *testing.T) {
	for _, c := range []struct {
		name           string
		get            bool
		status         int
		reply, bytes   string
		done, declined bool
	}{
		{"PUT done", false, 200, "200", "10", true, false},
		{"GET done", true, 200, "200", "7", true, false},
		{"GET of a range done", true, 206, "206", "7", true, false},
		{"declined with an error", false, 501, "501", "", false, true},
		{"declined with success", false, 200, "501", "", false, true},
		{"GET declined with the body", true, 200, "501", "", false, true},
		{"a server that does not know tokens stored nothing", false, 200, "", "", false, false},
		{"a server that does not know tokens sent the body", true, 200, "", "", false, false},
		{"another status in the reply", true, 200, "206", "7", false, false},
		{"a PUT of fewer bytes", false, 200, "200", "9", false, false},
		{"a GET of more bytes than the memory has", true, 200, "200", "11", false, false},
		{"no count", true, 200, "200", "", false, false},
		{"a negative count", true, 200, "200", "-1", false, false},
		{"a failed PUT", false, 500, "500", "", false, false},
		{"a failed GET", true, 500, "500", "7", false, false},
		{"an error", false, 403, "", "", false, false},
	} {
		r := &http.Response{StatusCode: c.status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("<Error><Code>X</Code></Error>"))}
		if c.reply != "" {
			r.Header.Set(replyHeader, c.reply)
		}
		if c.bytes != "" {
			r.Header.Set(bytesHeader, c.bytes)
		}
		out, err := judge(r, c.get, 10)
		if done := err == nil && !out.declined; done != c.done || out.declined != c.declined || out.result.RDMA != c.done {
			t.Errorf("%s: %+v, %v; expected done %v, declined %v", c.name, out, err, c.done, c.declined)
		}
	}
}

func TestTheChecksumIsCRC64NVME(t *testing.T) {
	// The check value of CRC-64/NVME in the catalogue of parametrised CRC algorithms.
	if got := crc64NVME([]byte("123456789")); got != "rosUhgp5mIg=" {
		t.Errorf("%s", got)
	}
}

func TestConfigIsChecked(t *testing.T) {
	for _, cfg := range []Config{{}, {Endpoint: "ftp://localhost:9000", AccessKey: "a", SecretKey: "b"}, {Endpoint: "http://h:1/path", AccessKey: "a", SecretKey: "b"}, {Endpoint: "http://h:1"}} {
		if c, err := New(cfg); err == nil {
			t.Errorf("%+v was taken: %+v", cfg, c)
		}
	}
}

// A GET whose connection breaks may be running yet at the server, which writes to the memory in its token: the key is
// another one before it is asked again, and net/http does not ask by itself.
func TestARequestThatNamesMemoryIsNotSentAgainByItself(t *testing.T) {
	var sent atomic.Int32
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(tokenHeader) == "" { // leaves an idle connection
			return
		}
		sent.Add(1)
		panic(http.ErrAbortHandler)
	}))
	defer srv.Close()
	c, err := New(Config{Endpoint: srv.URL, AccessKey: "a", SecretKey: "b", HTTPOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	get := call{method: http.MethodGet, bucket: "b", key: "k", node: c.nodes.all()[0], link: c.nodes.all()[0].plain}
	if get.identity, err = c.credentials.Current(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, once := range []bool{false, true} {
		most := 0
		for range 20 { // on a busy machine net/http does not use every idle connection again
			sent.Store(0)
			r, err := c.send(t.Context(), get)
			if err != nil {
				t.Fatal(err)
			}
			_ = r.Body.Close()
			q := get
			q.once, q.headers = once, []sigv4.Header{{Name: tokenHeader, Value: "t"}}
			if r, err := c.send(t.Context(), q); err == nil {
				_ = r.Body.Close()
				t.Errorf("status %d, expected a broken connection", r.StatusCode)
			}
			if most = max(most, int(sent.Load())); most > 1 {
				break
			}
		}
		if once != (most == 1) {
			t.Errorf("once %v: it was sent %d times", once, most)
		}
	}
}

func TestABodyWithoutALengthIsReadToItsEnd(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		io.WriteString(w, strings.Repeat("x", 100))
		if r.URL.Path == "/b/cut" {
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		}
	}))
	defer srv.Close()
	c, err := New(Config{Endpoint: srv.URL, AccessKey: "a", SecretKey: "b", HTTPOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, x := range []struct {
		key  string
		size int
		ok   bool
	}{{"whole", 200, true}, {"whole", 100, true}, {"whole", 99, false}, {"cut", 200, false}, {"cut", 100, false}} {
		b, err := c.Alloc(x.size)
		if err != nil {
			t.Fatal(err)
		}
		res, err := c.Get(t.Context(), "b", x.key, b, 0, 0)
		if (err == nil) != x.ok || x.ok && (res.Bytes != 100 || b.Bytes()[99] != 'x') {
			t.Errorf("%s into %d bytes: %+v, %v", x.key, x.size, res, err)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}
}
