package client

import (
	"net/http"
	"testing"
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
			_, err := b.lease(t.Context(), 50)
			must(t, err)
		}
		shared := b.region.mr.Load()
		tail, err := b.Slice(50, 50)
		must(t, err)
		_, err = c.Get(t.Context(), "bucket", "key", tail, 0, 0)
		must(t, err)
		// A token starts with its address, whose first four digits count revocations.
		if first, second := <-tokens, <-tokens; first[:4] == second[:4] || first[4:16] != second[4:16] {
			t.Errorf("the tokens are %s and %s, expected the same bytes at new addresses", first, second)
		}
		if kept := b.region.mr.Load() == shared; kept != concurrent {
			t.Errorf("with a concurrent request: %t; the buffer's key was kept: %t", concurrent, kept)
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
