package mover

import (
	"fmt"
	"strings"
	"testing"

	"objstore/internal/verbs"
)

func TestAProbeThatTheAdapterFailsNamesItsStatus(t *testing.T) {
	no := refusalOf(t, probeRefusal(fmt.Errorf("work request 0: %w", verbs.StatusLocalProtection)))
	if no.Reason != string(CauseOther) || !strings.Contains(no.Advice, "an error (local protection error)") {
		t.Errorf("the reason is %q, and the advice %q", no.Reason, no.Advice)
	}
}
