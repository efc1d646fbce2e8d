package admin

import (
	"fmt"
	"net/http"
	"testing"

	"objstore/internal/oerr"
)

func TestARefusalIsNotAFailedComparison(t *testing.T) {
	for kind, want := range map[oerr.Kind]string{oerr.PreconditionFailed: "cause", oerr.Unavailable: "the comparison failed: cause"} {
		c := clientOf(t, answer(http.StatusOK, fmt.Sprintf(`{"error":{"kind":%q,"message":"cause"}}`, kind.String())))
		if _, err := c.FinishRecovery(t.Context(), "", RecoveryObserver{}); oerr.Message(err) != want || !oerr.Is(err, kind) {
			t.Errorf("got %v, want %q of kind %v", err, want, kind)
		}
	}
}
