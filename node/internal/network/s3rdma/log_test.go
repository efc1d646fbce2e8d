package s3rdma

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"objstore/internal/verbs"
)

// TestAnAdapterThatMayNotPinIsWarnedOf: a machine without an adapter is nothing to worry about; one whose adapter cannot be
// used for want of memory that may be pinned is.
func TestAnAdapterThatMayNotPinIsWarnedOf(t *testing.T) {
	for _, c := range []struct {
		err   error
		level string
	}{
		{fmt.Errorf("%w: no adapter with RoCE or InfiniBand", verbs.ErrNoDevice), "INFO"},
		{fmt.Errorf("%w: no port fits: %w", verbs.ErrNoDevice, verbs.ErrMemlock), "WARN"},
	} {
		var out bytes.Buffer
		s := New(Deps{Log: slog.New(slog.NewTextHandler(&out, nil))})
		s.sayNoRDMA(c.err)
		if got := out.String(); !strings.Contains(got, "level="+c.level) || !strings.Contains(got, c.err.Error()) {
			t.Errorf("of %q: logged %q, expected it as %s", c.err, got, c.level)
		}
		if info := s.declined.Load(); info == nil || *info != c.err.Error() {
			t.Errorf("of %q: admin info would not say it", c.err)
		}
	}
}
