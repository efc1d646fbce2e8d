package client

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"

	"objstore/s3/rdma"
)

// saying adds rdma.HeaderWrites to a handler's responses.
func saying(writes string, answer http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		for value := range strings.FieldsSeq(writes) {
			w.Header().Add(rdma.HeaderWrites, value)
		}
		answer(w, r)
	}
}

// withReason refuses requests with a token, and serves the others.
func withReason(status int, code, reason string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(tokenHeader) == "" {
			return
		}
		if status > http.StatusInternalServerError {
			w.Header().Set(replyHeader, "501")
		}
		w.WriteHeader(status)
		_, _ = w.Write([]byte("<Error><Code>" + code + "</Code><Reason>" + reason + "</Reason></Error>"))
	}
}

func registrations(c *Client) int64 { return c.nodes.rails[0].lib.Stats().MRs }

func TestAPromiseIsKeptBeforeEachRetryFallbackAndReturn(t *testing.T) {
	answers := map[string]http.HandlerFunc{"success": succeed, "404": refuse(404, "NoSuchKey"),
		"failure": withReason(500, "InternalError", "no_answer"), "overload": withReason(503, "SlowDown", "busy"),
		"decline": withReason(501, "NotImplemented", "off"), "unknown header": withReason(501, "NotImplemented", "foreign_headers")}
	for name, answer := range answers {
		for _, writes := range []string{"ended", "open", "", "soon", "ended open"} {
			for _, batch := range []bool{false, true} {
				var mu sync.Mutex
				var c *Client
				owed, promises := "", 0 // owed is a token that must be revoked by now
				serve := func(w http.ResponseWriter, r *http.Request) {
					mu.Lock()
					defer mu.Unlock()
					token := r.Header.Get(tokenHeader)
					if owed != "" && (token == owed || registrations(c) != int64(min(len(token), 1))) {
						t.Errorf("%s, %q: the next request came before the revocation", name, writes)
					}
					owed = ""
					if r.Header.Get(rdma.HeaderDirectPlacement) == "revocable; mbps=200000" {
						promises++
						if writes != "ended" {
							owed = token
						}
					}
					saying(writes, answer)(w, r)
				}
				mu.Lock()
				c = clientOf(t, Config{StrictOrdering: true}, serve, serve)
				mu.Unlock()
				b := bufferOf(t, c, minPlaced)
				first := lastingMR(b)
				if batch {
					_, _, _ = c.GetBatch(t.Context(), "bucket", []BatchEntry{{Key: "key"}}, b)
				} else {
					_, _ = c.Get(t.Context(), "bucket", "key", b, 0, 0)
				}
				mu.Lock()
				if kept := lastingMR(b) == first; promises == 0 || kept != (writes == "ended") || (owed != "" && registrations(c) > 0) {
					t.Errorf("%s, %q, batch=%t: %d promises, key kept: %t", name, writes, batch, promises, kept)
				}
				mu.Unlock()
				must(t, b.Close())
			}
		}
	}
}

func TestAStoreThatNeverConfirmsCostsOneRevocation(t *testing.T) {
	writes, promised := make(chan string, 1), make(chan bool, 1)
	c := clientOf(t, Config{}, func(w http.ResponseWriter, r *http.Request) {
		promised <- strings.Contains(r.Header.Get("Authorization"), strings.ToLower(rdma.HeaderDirectPlacement))
		saying(<-writes, succeed)(w, r)
	})
	b := bufferOf(t, c, minPlaced)
	for i, step := range []struct {
		writes            string
		length            int64
		promises, revokes bool
	}{
		{"", 0, true, true}, {"", 0, false, false},
		{"ended", 0, false, false}, {"ended", 0, true, false}, // now objstore answers
		{"ended", minPlaced - 1, false, false}, {"open", 1, false, true},
		{"", minPlaced, true, true}, // the other store again
	} {
		writes <- step.writes
		res, err := c.Get(t.Context(), "bucket", "key", b, 0, step.length)
		if err != nil || !res.RDMA || <-promised != step.promises || (registrations(c) == 0) != step.revokes {
			t.Errorf("step %d, %+v: %+v, %v", i, step, res, err)
		}
	}
}

func TestAConfirmationAfterARedirectDoesNotCount(t *testing.T) {
	c := clientOf(t, Config{}, saying("ended", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/bucket/key" {
			http.Redirect(w, r, "/bucket/moved", http.StatusFound)
		} else {
			succeed(w, r)
		}
	}))
	if _, err := c.Get(t.Context(), "bucket", "key", bufferOf(t, c, minPlaced), 0, 0); err != nil || registrations(c) > 0 {
		t.Errorf("%v, with %d registrations", err, registrations(c))
	}
}

func TestACancelledReadRevokesItsKeyButNotTheCallersTokens(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	used := make(chan string, 1)
	c := clientOf(t, Config{}, func(w http.ResponseWriter, r *http.Request) {
		used <- r.Header.Get(tokenHeader)
		cancel()
		hang(w, r)
	})
	b := bufferOf(t, c, minPlaced)
	token, err := b.Token(0, minPlaced)
	must(t, err)
	_, err = c.Get(ctx, "bucket", "key", b, 0, 0)
	if !errors.Is(err, context.Canceled) || <-used == token || lastingMR(b) != nil || registrations(c) != 1 {
		t.Errorf("%v, with %d registrations", err, registrations(c))
	}
}

func TestAFailedRevocationEndsTheCall(t *testing.T) {
	for name, answer := range map[string]http.HandlerFunc{"success": succeed, "overload": refuse(503, "SlowDown")} {
		for _, temporary := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				other := make(chan *lease, 1) // holds the lasting key until the request has arrived
				c := clientOf(t, Config{Retries: 1}, saying("open", func(w http.ResponseWriter, r *http.Request) {
					for l := range other {
						l.release()
					}
					answer(w, r)
				}), succeed)
				b := bufferOf(t, c, minPlaced)
				if temporary {
					l, err := b.lease(t.Context(), c.nodes.rails[0], 1)
					must(t, err)
					other <- l
				}
				close(other)
				injectFault(t, "nounpin any 16 -1")
				if _, err := c.Get(t.Context(), "bucket", "key", b, 0, 0); !errors.Is(err, ErrNotRevoked) || c.Nodes()[1].Requests > 0 {
					t.Errorf("%v, %+v", err, c.Nodes())
				}
				if b.Close() == nil {
					t.Error("the buffer was closed while a node could write to it")
				}
			})
		}
	}
}

func TestABufferThatCannotBeRegisteredAgainUsesHTTPUntilItCan(t *testing.T) {
	c := clientOf(t, Config{}, saying("open", succeed))
	b := bufferOf(t, c, minPlaced)
	expect := func(overRDMA bool) {
		t.Helper()
		if res, err := c.Get(t.Context(), "bucket", "key", b, 0, 0); err != nil || res.RDMA != overRDMA {
			t.Errorf("%+v, %v", res, err)
		}
	}
	injectFault(t, "nopin any 12 -1")
	expect(true)
	expect(false)
	injectFault(t, "")
	expect(true)
}

func TestRegistrationsDoNotShareAddresses(t *testing.T) {
	const address, size = 0x7f00_ffff_f000, 5 << 30
	var one, successor windows
	first, second := address+one.shift(address, size), address+one.shift(address, size)
	if second-first < size || first%windowBytes != address%windowBytes || first == address+successor.shift(address, size) {
		t.Errorf("the addresses are %#x and %#x", first, second)
	}
	one.next = endWindow - 2
	if at := address + one.shift(address, size); at/windowBytes != firstWindow {
		t.Errorf("after the last window comes %#x", at)
	}
}
