package notify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"objstore/bucket/event"
	"objstore/replication/internal/delivery"
	"objstore/replication/internal/target"
)

const (
	sendTimeout  = 30 * time.Second // for one attempt
	checkTimeout = 10 * time.Second // for one step of a check, and for a handshake
	dialTimeout  = 15 * time.Second // allows for a lookup past two silent name servers

	maxResponseBytes   = 64 << 10 // of the headers, and of the body
	maxIdleConnections = 64

	eventIDHeader = "X-Objstore-Event-Id"
	testEventID   = "test"
)

// webhook posts events to one URL. It uses a Transport without a Client or a proxy, so neither a
// redirect nor the environment can send an event or the token elsewhere.
type webhook struct {
	endpoint  target.Endpoint
	transport *http.Transport
}

func newWebhook(e target.Endpoint) *webhook {
	return &webhook{endpoint: e, transport: &http.Transport{
		DialContext:     (&net.Dialer{Timeout: dialTimeout}).DialContext,
		TLSClientConfig: e.TLS, TLSHandshakeTimeout: checkTimeout,
		MaxIdleConnsPerHost: maxIdleConnections, IdleConnTimeout: time.Minute,
		MaxResponseHeaderBytes: maxResponseBytes, DisableCompression: true,
	}}
}

func (w *webhook) close() { w.transport.CloseIdleConnections() }

func (w *webhook) publish(ctx context.Context, id string, message []byte) error {
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, w.endpoint.URL, bytes.NewReader(message))
	if err != nil {
		return errors.New("the webhook's URL is invalid") // err would quote any secret in it
	}
	q.Header.Set("Content-Type", "application/json")
	q.Header.Set("User-Agent", "objstore")
	q.Header.Set(eventIDHeader, id)
	// This is not sent. It lets net/http repeat a request that met a closed idle connection.
	q.Header["Idempotency-Key"] = nil
	if e := w.endpoint; e.Token != "" {
		q.Header.Set("Authorization", "Bearer "+string(e.Token))
	} else if e.User != "" {
		q.SetBasicAuth(e.User, string(e.Password))
	}
	resp, err := w.transport.RoundTrip(q)
	if err != nil {
		return fmt.Errorf("no response from the webhook at %s: %w", q.URL.Host, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes)) // the status alone decides
	if resp.StatusCode/100 == 2 {
		return nil
	}
	if err != nil || len(body) == maxResponseBytes { // the last word may be the start of a secret
		body = body[:bytes.LastIndexAny(body, " \n\"")+1]
	}
	return w.statusError(resp.StatusCode, string(body))
}

func (w *webhook) statusError(status int, body string) error {
	text := strings.TrimSpace(fmt.Sprintf("the webhook answered %d %s", status, http.StatusText(status)))
	// Error pages often repeat the request. A secret that was cut short could not be found later.
	body = w.endpoint.Explain(errors.New(body)).Error()
	if body = strings.Join(strings.Fields(body), " "); body != "" {
		text += fmt.Sprintf(" (%.160q)", body)
	}
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return fmt.Errorf("%w: %s", delivery.ErrInvalid, text)
	case http.StatusUnauthorized, http.StatusForbidden:
		text += "; check the target's token or password"
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		text += "; check that the URL's path accepts POST"
	}
	if status/100 == 3 {
		text += "; redirects are not followed, so register the final URL"
	}
	return errors.New(text)
}

// CheckWebhook posts a test event, which the receiver must acknowledge. The first has no records,
// so that it starts no work. Many receivers fail on that, and get a second one with a record.
func CheckWebhook(ctx context.Context, e target.Endpoint) (err error) {
	w := newWebhook(e)
	defer w.close()
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, records := range [][]event.Record{{}, {event.TestRecord(time.Now())}} {
		if err = w.publish(ctx, testEventID, event.TestMessage(time.Now(), records)); err == nil {
			break
		}
	}
	return e.Explain(err)
}
