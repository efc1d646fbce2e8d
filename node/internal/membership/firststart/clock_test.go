package firststart

import (
	"strings"
	"testing"
	"time"
)

func TestNoClusterIsCreatedOnAClockThatWasNeverSet(t *testing.T) {
	if _, _, err := newClusterKeys(time.Unix(0, 0).UTC()); err == nil || !strings.Contains(err.Error(), "clock shows 1970-01-01") {
		t.Errorf("in 1970: got %v", err)
	}
	if _, _, err := newClusterKeys(time.Now().Add(-9 * time.Hour)); err != nil {
		t.Errorf("in another time zone: got %v", err)
	}
}
