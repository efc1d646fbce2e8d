package client

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
)

func TestARetryElsewhereRevokesOnlyItsOwnKey(t *testing.T) {
	for _, concurrent := range []bool{false, true} {
		tokens := make(chan string, 2)
		record := func(answer http.HandlerFunc) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				tokens <- r.Header.Get(tokenHeader)
				answer(w, r)
			}
		}
		c := clientOf(t, Config{}, record(refuse(http.StatusGatewayTimeout, "")), record(succeed))
		b := bufferOf(t, c, 100)
		if concurrent {
			_, err := b.lease(t.Context(), c.nodes.rails[0], 50)
			must(t, err)
		}
		shared := lastingMR(b)
		tail, err := b.Slice(50, 50)
		must(t, err)
		_, err = c.Get(t.Context(), "bucket", "key", tail, 0, 0)
		must(t, err)
		// A token starts with its address, whose first eight digits are the window.
		if first, second := <-tokens, <-tokens; first[:8] == second[:8] || first[8:16] != second[8:16] {
			t.Errorf("the tokens are %s and %s, expected the same bytes at new addresses", first, second)
		}
		if kept := lastingMR(b) == shared; kept != concurrent {
			t.Errorf("with a concurrent request: %t; the buffer's key was kept: %t", concurrent, kept)
		}
	}
}

func lastingMR(b *Buffer) *verbs.MR { return b.region.keys[b.region.home].mr.Load() }

func injectFault(t *testing.T, fault string) {
	fabric := double.Need(t)
	must(t, double.SetFaults(fabric, fault))
	t.Cleanup(func() { must(t, double.SetFaults(fabric)) })
}

func TestARequestMovesOnOnlyIfItsKeyWasRevoked(t *testing.T) {
	for fault, want := range map[string]string{"nounpin any 16 -1": "unknown a-", "nopin any 12 -1": "done at"} {
		t.Run(fault, func(t *testing.T) {
			c := clientOf(t, Config{}, hangUp, succeed)
			b := bufferOf(t, c, 100)
			injectFault(t, fault)
			res, err := c.Get(t.Context(), "bucket", "key", b, 0, 0)
			if got := summarize(c, err); got != want || res.RDMA || (err != nil && !errors.Is(err, ErrNotRevoked)) {
				t.Errorf("got %q, expected %q: %+v, %v", got, want, res, err)
			}
		})
	}
}

func TestAtTheMemlockLimitRequestsWaitForTheBuffersKey(t *testing.T) {
	b := bufferOf(t, clientOf(t, Config{}, succeed), 100)
	injectFault(t, "nopin any 12 -1")
	first, err := b.lease(t.Context(), b.region.home, 1)
	must(t, err)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := b.lease(cancelled, b.region.home, 1); !errors.Is(err, context.Canceled) {
		t.Errorf("a second request did not wait: %v", err)
	}
	go first.release()
	if second, err := b.lease(t.Context(), b.region.home, 1); err != nil || second.mr != first.mr {
		t.Errorf("after the first request: %+v, %v", second, err)
	}
}

func TestALargeBufferIsPinnedAgainOnlyWhenItsSlicesHaveCostAsMuch(t *testing.T) {
	c := clientOf(t, Config{}, succeed) // confirms nothing, so the first read revokes
	b := bufferOf(t, c, 3*minPlaced)
	for i, pinned := range []bool{false, false, false, true, true} {
		res, err := c.Get(t.Context(), "bucket", "key", b, 0, minPlaced)
		if err != nil || !res.RDMA || (lastingMR(b) != nil) != pinned {
			t.Errorf("read %d: %+v, %v; expected the buffer to be pinned: %t", i, res, err, pinned)
		}
	}
}

func TestMisuseIsRefusedBeforeAnyRequest(t *testing.T) {
	c := clientOf(t, Config{}, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("%s was sent", r.URL) })
	b, closed := bufferOf(t, c, 10), bufferOf(t, c, 10)
	must(t, closed.Close())
	readOnly, err := c.RegisterReadOnly(b.Bytes())
	must(t, err)
	defer readOnly.Close()
	second := func(_ any, err error) error { return err }
	get := func(b *Buffer) error { return second(c.Get(t.Context(), "bucket", "key", b, 0, 0)) }
	batch := func(entries ...BatchEntry) error {
		_, _, err := c.GetBatch(t.Context(), "bucket", entries, b)
		return err
	}
	for name, err := range map[string]error{
		"empty memory":            second(c.Register(nil)),
		"a slice past the end":    second(b.Slice(5, 6)),
		"a negative offset":       second(b.Slice(-1, 1)),
		"a read-only destination": get(readOnly),
		"a closed buffer":         get(closed),
		"another client's buffer": get(bufferOf(t, clientOf(t, Config{}, succeed), 10)),
		"HEAD without a key":      second(c.Head(t.Context(), "bucket", "")),
		"a key that is not UTF-8": batch(BatchEntry{Key: "\xff"}),
		"a negative length":       batch(BatchEntry{Key: "key", Length: -1}),
		"no Fetch":                second(New(Config{Endpoint: c.cfg.Endpoint, Credentials: &CredentialSource{}})),
	} {
		if !IsInvalidArgument(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
