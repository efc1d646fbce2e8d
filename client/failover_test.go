package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs/double"
	"objstore/s3/rdma"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// clientOf returns a client that tries one server for each handler, in order. A nil handler is a
// node that is down. Health checks start only if the test shortens their timing, and the nodes
// are not asked for their features or their cluster.
func clientOf(t *testing.T, cfg Config, handlers ...http.HandlerFunc) *Client {
	t.Helper()
	if !cfg.HTTPOnly {
		double.Need(t)
	}
	if cfg.Adapters == "" {
		cfg.Device = "mlx5_3"
	}
	var down []*httptest.Server
	for _, handler := range handlers {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				w.Header().Set("ETag", `"stored"`)
			}
			handler(w, r)
		}))
		t.Cleanup(server.Close)
		cfg.Endpoint += server.URL + ", "
		if handler == nil {
			down = append(down, server)
		}
	}
	for _, server := range down {
		server.Close()
	}
	cfg.Retries = cmp.Or(cfg.Retries, -1)
	if cfg.Credentials == nil {
		cfg.AccessKey, cfg.SecretKey = "a", "b"
	}
	c, err := New(cfg)
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	c.nodes.mu.next, c.nodes.timing = 0, healthTiming{time.Hour, time.Hour, time.Hour, time.Hour, time.Hour}
	c.nodes.compares = false
	for _, n := range c.nodes.all() {
		n.features.Store(&features{})
	}
	return c
}

func bufferOf(t *testing.T, c *Client, n int) *Buffer {
	t.Helper()
	b, err := c.Register(make([]byte, n))
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })
	return b
}

func succeed(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set(replyHeader, "200")
	w.Header().Set(bytesHeader, "1")
	w.Header().Set(closingReadHeader, rdma.ClosingReadSupported)
	fmt.Fprint(w, "<Result><ETag>e</ETag></Result>")
}

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func refuse(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Amz-Request-Id", "1")
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	}
}

func runOperation(t *testing.T, c *Client, name string) (err error) {
	switch ctx := t.Context(); name {
	case "get":
		_, err = c.Get(ctx, "bucket", "key", bufferOf(t, c, 100), 0, 0)
	case "head":
		_, err = c.Head(ctx, "bucket", "key")
	case "put":
		_, err = c.Put(ctx, "bucket", "key", bufferOf(t, c, 1), 1)
	case "part":
		_, _, err = c.PutPart(ctx, "bucket", "key", "upload", 1, bufferOf(t, c, 1), 1)
	case "complete":
		_, err = c.Complete(ctx, "bucket", "key", "upload", []Part{{1, "e"}})
	case "delete":
		err = c.Delete(ctx, "bucket", "key")
	}
	return err
}

func TestFailoverRepeatsOnlyWhatIsSafeAndKeepsAnUnknownOutcome(t *testing.T) {
	behaviours := map[string]http.HandlerFunc{"ok": succeed, "down": nil, "lost": hangUp, "200": refuse(200, "InternalError"),
		"404": refuse(404, "NoSuchUpload"), "503": refuse(503, "ServiceUnavailable"), "busy": refuse(503, "SlowDown")}
	for _, test := range []struct {
		operation, nodes string
		repeat           bool
		want             string // the outcome, then each node: avoided (a), only tried (t) or untried (-)
	}{
		{"get", "down lost 503 ok", false, "done aaat"},
		{"head", "503 ok", false, "done at"},
		{"head", "404 ok", false, "refused t-"},
		{"get", "503 503 503 503 ok", false, "unknown tttt-"},
		{"put", "down down down down busy ok", false, "done aaaaat"},
		{"put", "down 404", false, "refused at"},
		{"put", "lost ok", false, "unknown a-"},
		{"put", "503 ok", false, "unknown a-"},
		{"delete", "lost ok", false, "unknown a-"},
		{"put", "lost ok", true, "done at"},
		{"put", "lost down 404", true, "unknown aat"},
		{"part", "lost ok", false, "done at"},
		{"complete", "lost ok", false, "done at"},
		{"complete", "lost 404", false, "unknown at"},
		{"complete", "200", false, "unknown t"},
	} {
		for _, httpOnly := range []bool{true, false} {
			t.Run(fmt.Sprint(test.operation, " ", test.nodes, " HTTPOnly=", httpOnly), func(t *testing.T) {
				var handlers []http.HandlerFunc
				for name := range strings.FieldsSeq(test.nodes) {
					handlers = append(handlers, behaviours[name])
				}
				c := clientOf(t, Config{HTTPOnly: httpOnly, RepeatWrites: test.repeat}, handlers...)
				err := runOperation(t, c, test.operation)
				if got := summarize(c, err); got != test.want {
					t.Errorf("got %q, expected %q: %v", got, test.want, err)
				}
			})
		}
	}
}

func summarize(c *Client, err error) string {
	text := "done "
	if IsOutcomeUnknown(err) {
		text = "unknown "
	} else if err != nil {
		text = "refused "
	}
	for _, n := range c.Nodes() {
		switch {
		case n.Avoided:
			text += "a"
		case n.Requests > 0:
			text += "t"
		default:
			text += "-"
		}
	}
	return text
}

func TestAFailedNodeGetsNoRequestUntilItIsReady(t *testing.T) {
	var ready atomic.Bool
	var seen atomic.Int64
	c := clientOf(t, Config{HTTPOnly: true}, func(w http.ResponseWriter, _ *http.Request) {
		seen.Add(1)
		if !ready.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}, succeed)
	c.nodes.timing.maxBackoff = time.Millisecond
	requestsToFirst := func() int64 {
		must(t, runOperation(t, c, "head"))
		return c.Nodes()[0].Requests
	}
	testwait.Until(t, "three health checks", func() bool {
		if n := requestsToFirst(); n != 1 {
			t.Fatalf("the failed node got %d requests", n)
		}
		return seen.Load() > 3
	})
	ready.Store(true)
	testwait.Until(t, "the node to be used again", func() bool { return requestsToFirst() > 1 })
}

func hang(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func TestAMissedDeadlineAvoidsAHungNodeButNotASlowOne(t *testing.T) {
	for _, hung := range []bool{true, false} {
		c := clientOf(t, Config{HTTPOnly: true}, func(w http.ResponseWriter, r *http.Request) {
			if hung || r.URL.Path != "/-/live" {
				hang(w, r)
			}
		}, succeed)
		if hung {
			c.nodes.timing.checkTimeout = 10 * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		_, err := c.Head(ctx, "bucket", "key")
		cancel()
		c.nodes.background.Wait()
		if !errors.Is(err, context.DeadlineExceeded) || c.Nodes()[0].Avoided != hung {
			t.Errorf("hung=%t: %v, %+v", hung, err, c.Nodes())
		}
	}
}

func TestAHungNodeIsLeft(t *testing.T) {
	c := clientOf(t, Config{HTTPOnly: true}, hang, hang)
	c.nodes.timing.checkEvery, c.nodes.timing.checkTimeout = time.Millisecond, 10*time.Millisecond
	err := runOperation(t, c, "get")
	if summarize(c, err) != "unknown aa" || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "health checks") {
		t.Errorf("%v, %+v", err, c.Nodes())
	}
}

func TestASlowOrStoppingNodeFinishesItsRequest(t *testing.T) {
	for name, answerCheck := range map[string]http.HandlerFunc{"slow": succeed, "stopping": hangUp} {
		var checks atomic.Int64
		checked := make(chan struct{})
		c := clientOf(t, Config{HTTPOnly: true}, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/-/live" {
				select {
				case <-checked:
				case <-r.Context().Done():
				}
				return
			}
			if checks.Add(1) == 3 {
				close(checked)
			}
			answerCheck(w, r)
		}, succeed)
		c.nodes.timing.checkEvery = time.Millisecond
		if err := runOperation(t, c, "get"); err != nil || c.Nodes()[1].Requests > 0 {
			t.Errorf("%s: %v, %+v", name, err, c.Nodes())
		}
	}
}

func TestRequestsGoToTheLeastBusyNodesInTurn(t *testing.T) {
	c := clientOf(t, Config{HTTPOnly: true}, succeed, succeed, succeed)
	defer c.nodes.release(c.nodes.pick(&route{}), true)
	for range 6 {
		must(t, runOperation(t, c, "head"))
	}
	if n := c.Nodes(); n[1].Requests != 3 || n[2].Requests != 3 {
		t.Errorf("%+v", n)
	}
}
