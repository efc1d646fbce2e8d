package read_test

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"objstore/blob/blobtest"
	"objstore/blob/read"
)

func TestOnlyTheCommittedBodyPassesVerification(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	body := append(blobtest.RandomBody(1, blobtest.OneSlab), 0) // its end looks like padding
	h.Put("key", body)
	src, err := h.Reader.Open(t.Context(), h.Blob("key"), read.Owner{})
	h.Must(err)
	flipped := func(i int) []byte {
		b := slices.Clone(body)
		b[i] ^= 1
		return b
	}
	for name, wrong := range map[string][]byte{
		"a wrong first shard": flipped(0),
		"a wrong last shard":  flipped(len(body) - 1),
		"a byte too few":      body[:len(body)-1],
		"a byte too many":     append(slices.Clone(body), 0),
	} {
		if _, err := io.ReadAll(src.Verified(bytes.NewReader(wrong))); err == nil {
			t.Errorf("a body with %s passed", name)
		}
	}
	got, err := io.ReadAll(src.Verified(bytes.NewReader(body)))
	if err != nil || !bytes.Equal(got, body) {
		t.Errorf("the right body: %v, or other bytes", err)
	}
}
