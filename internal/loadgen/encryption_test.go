package loadgen

import (
	"strings"
	"testing"
)

func TestAServerThatIgnoresEncryptionFailsTheRun(t *testing.T) {
	_, cfg := start(t)
	cfg.Op, cfg.Encryption = "put", "AES256"
	if _, err := Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), `expected "AES256"`) {
		t.Errorf("got %v", err)
	}
}
