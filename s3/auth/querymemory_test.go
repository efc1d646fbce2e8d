package auth

import (
	"strings"
	"testing"
)

func TestEmptyParametersTakeNoMemory(t *testing.T) {
	q, err := ParseQuery("a" + strings.Repeat("&", 30_000))
	if err != nil || len(q) != 1 || cap(q) > MaxQueryParams {
		t.Errorf("%d parameters with room for %d: %v", len(q), cap(q), err)
	}
}
