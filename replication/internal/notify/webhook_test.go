package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/bucket/event"
	"objstore/internal/edge/arn"
	"objstore/replication/internal/delivery"
	"objstore/replication/internal/target"
)

// wantError requires an error that contains text, or none if text is empty.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || (err != nil && !strings.Contains(err.Error(), text)) {
		t.Fatalf("got the error %v, want %q", err, text)
	}
}

func serveWebhook(t *testing.T, h http.HandlerFunc) *webhook {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	w := newWebhook(target.Endpoint{Kind: arn.Webhook, URL: s.URL + "/events?key=secret-query", Token: "secret-token"})
	t.Cleanup(w.close)
	return w
}

func TestOnly2xxAcknowledgesAndNoRedirectIsFollowed(t *testing.T) {
	w := serveWebhook(t, func(w http.ResponseWriter, q *http.Request) {
		if q.URL.Path != "/events" {
			t.Error("a redirect was followed")
		}
		status, _ := strconv.Atoi(q.Header.Get(eventIDHeader))
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
		fmt.Fprint(w, "\x1b[2J\n", q.URL, q.Header.Get("Authorization"))
	})
	for _, status := range []int{200, 202, 204, 301, 302, 304, 307, 308, 400, 401, 404, 413, 422, 429, 500, 503} {
		err := w.publish(t.Context(), strconv.Itoa(status), []byte("{}"))
		if (err == nil) != (status < 300) || errors.Is(err, delivery.ErrInvalid) != (status == 400 || status == 413 || status == 422) {
			t.Errorf("status %d: %v", status, err)
		}
		if text := fmt.Sprint(err); strings.Contains(text, "secret") || strings.ContainsAny(text, "\x1b\n") {
			t.Errorf("status %d: unsafe message %q", status, text)
		}
	}
}

func TestAWebhookCannotHoldTheSender(t *testing.T) {
	endless := serveWebhook(t, func(w http.ResponseWriter, _ *http.Request) {
		for err := error(nil); err == nil; {
			_, err = w.Write(make([]byte, 4096))
		}
	})
	wantError(t, endless.publish(t.Context(), "1", nil), "")

	headers := serveWebhook(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Long", strings.Repeat("x", maxResponseBytes))
	})
	wantError(t, headers.publish(t.Context(), "1", nil), "headers exceeded")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	silent := serveWebhook(t, func(_ http.ResponseWriter, q *http.Request) {
		_, _ = io.Copy(io.Discard, q.Body)
		cancel()
		<-t.Context().Done()
	})
	wantError(t, silent.publish(ctx, "1", nil), "no response")
}

func TestTheWebhookCheckPassesOrdinaryReceiversAndNamesMistakes(t *testing.T) {
	var records atomic.Int32
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		var m event.Message
		_, password, _ := q.BasicAuth()
		switch err := json.NewDecoder(q.Body).Decode(&m); {
		case q.Header.Get("Authorization") != "Bearer right" && password != "right":
			w.WriteHeader(http.StatusUnauthorized)
		case err != nil || m.Records == nil || q.Header.Get("Content-Type") != "application/json" || q.URL.Path == "/broken":
			w.WriteHeader(http.StatusInternalServerError)
		case q.URL.Path == "/loop":
			records.Add(int32(len(m.Records)))
		case q.URL.Path != "/first":
			http.NotFound(w, q)
		case len(m.Records) == 0:
			panic(http.ErrAbortHandler)
		}
	}))
	defer s.Close()
	ca := s.Client().Transport.(*http.Transport).TLSClientConfig
	for _, c := range []struct {
		target.Endpoint
		want string
	}{
		{target.Endpoint{URL: s.URL + "/loop", TLS: ca, Token: "right"}, ""},
		{target.Endpoint{URL: s.URL + "/first", TLS: ca, User: "u", Password: "right"}, ""},
		{target.Endpoint{URL: s.URL + "/loop", TLS: ca, Token: "wrong"}, "token"},
		{target.Endpoint{URL: s.URL + "/lop", TLS: ca, Token: "right"}, "path"},
		{target.Endpoint{URL: s.URL + "/broken", TLS: ca, Token: "right"}, "500"},
		{target.Endpoint{URL: s.URL + "/loop", Token: "right"}, "--ca-file"},
	} {
		wantError(t, CheckWebhook(t.Context(), c.Endpoint), c.want)
	}
	if records.Load() != 0 {
		t.Error("a receiver that accepts the empty test got a record")
	}
}

func TestABodyThatIsCutShortShowsNoPartOfASecret(t *testing.T) {
	for name, body := range map[string]string{
		"by the connection":    "unknown secret",
		"by the read limit":    fmt.Sprintf("%*s-query", maxResponseBytes, "unknown secret"),
		"by the message limit": strings.Repeat("x", 145) + " unknown secret-query ",
	} {
		w := serveWebhook(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", strconv.Itoa(len(body)+1))
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, body)
		})
		if text := fmt.Sprint(w.publish(t.Context(), "1", nil)); strings.Contains(text, "secret") || !strings.Contains(text, "unknown") {
			t.Errorf("%s: %s", name, text)
		}
	}
}
