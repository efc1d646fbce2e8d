package hwcheck

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"objstore/client"
	"objstore/internal/edge/sigv4"
)

const (
	maxResponse = 64 << 10        // bytes of a body that are read
	bindTimeout = 2 * time.Second // for a connection from a port's own address
)

// errBusy marks a decline that says nothing about the hardware, and is likely to pass.
var errBusy = errors.New("the node declines for now")

// node sends signed requests for one port, and never repeats one.
type node struct {
	base   *url.URL
	signer *sigv4.Signer
	token  string
	http   *http.Client
}

// newNode connects from source where that works, because nodes by default serve only memory at the
// HTTP source address. source is zero on InfiniBand.
func newNode(cfg client.Config, base *url.URL, source netip.Addr) *node {
	var unbound atomic.Bool
	unbound.Store(!source.IsValid())
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if !unbound.Load() {
			bound := net.Dialer{LocalAddr: &net.TCPAddr{IP: source.AsSlice()}, Timeout: bindTimeout}
			if conn, err := bound.DialContext(ctx, network, address); err == nil {
				return conn, nil
			}
			unbound.Store(true)
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	// Without keep-alive, net/http never sends a request twice.
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true, TLSClientConfig: cfg.TLS}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &node{base: base, signer: sigv4.New(cfg.AccessKey, cfg.SecretKey, cfg.Region, "s3"), token: cfg.SessionToken,
		http: &http.Client{Transport: transport, Timeout: requestTimeout, CheckRedirect: stay}}
}

// answer is a node's response.
type answer struct {
	header  http.Header
	body    []byte
	refusal *client.Error // nil after a success
	took    time.Duration
}

// send makes one request. The names of headers are in lower case. A decline that will pass is
// returned as errBusy, and any other response as an answer.
func (n *node) send(ctx context.Context, method, path, body string, headers map[string]string) (answer, error) {
	r, err := http.NewRequestWithContext(ctx, method, n.base.Scheme+"://"+n.base.Host+path, strings.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	signed := sigv4.Request{Method: method, Host: n.base.Host, Path: path, Hash: fmt.Sprintf("%x", sha256.Sum256([]byte(body)))}
	for name, value := range headers {
		signed.Extra = append(signed.Extra, sigv4.Header{Name: name, Value: value})
	}
	if n.token != "" {
		signed.Extra = append(signed.Extra, sigv4.Header{Name: sigv4.TokenHeader, Value: n.token})
	}
	for _, h := range signed.Extra {
		r.Header.Set(h.Name, h.Value)
	}
	began := time.Now()
	date, authorization := n.signer.Sign(began, signed)
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set("X-Amz-Content-Sha256", signed.Hash)
	r.Header.Set("Authorization", authorization)
	response, err := n.http.Do(r)
	if err != nil {
		return answer{}, err
	}
	defer response.Body.Close()
	a := answer{header: response.Header, took: time.Since(began)}
	if a.body, err = io.ReadAll(io.LimitReader(response.Body, maxResponse)); err != nil {
		return answer{}, err
	}
	if response.StatusCode == http.StatusOK && response.Header.Get("X-Amz-Rdma-Reply") != "501" {
		return a, nil
	}
	var document struct{ Code, Message, Reason string }
	_ = xml.Unmarshal(a.body, &document) // the status remains
	a.refusal = &client.Error{Status: response.StatusCode, Code: document.Code, Message: document.Message, Reason: document.Reason}
	a.refusal.Reason = cmp.Or(a.refusal.Reason, response.Header.Get("X-Amz-Rdma-Reason"))
	if response.StatusCode == http.StatusServiceUnavailable || passes(a.refusal.Reason) {
		return a, fmt.Errorf("%w: %w", errBusy, withoutDetails(a.refusal))
	}
	return a, nil
}

// passes reports whether the reason of a decline is likely to pass.
func passes(reason string) bool {
	return slices.Contains([]string{"penalty", "connection", "queue", "requests", "limit", "busy", "staging", "buffers"}, reason)
}

// reason is why the node refused, or "".
func (a answer) reason() string {
	if a.refusal == nil {
		return ""
	}
	return a.refusal.Reason
}

// String gives the status and the delay.
func (a answer) String() string {
	if a.refusal == nil {
		return fmt.Sprintf("success after %s", rounded(a.took))
	}
	return fmt.Sprintf("%s after %s", statusOf(a.refusal), rounded(a.took))
}

func statusOf(e *client.Error) string {
	if e.Reason != "" {
		return fmt.Sprintf("%d %s", e.Status, e.Reason)
	}
	return strings.TrimSpace(fmt.Sprintf("%d %s", e.Status, e.Code))
}

// withoutDetails keeps a node's message only if it is about RDMA. Others can name a user or a key.
func withoutDetails(err error) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok {
		return err
	}
	aboutAddress := e.Reason == "address" || e.Reason == "node_address"
	if aboutAddress || (e.Reason != "" && e.Status >= http.StatusInternalServerError) {
		return fmt.Errorf("%s: %s", statusOf(e), e.Message)
	}
	return errors.New(statusOf(e))
}
