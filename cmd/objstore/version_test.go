package main

import (
	"strings"
	"testing"
)

func TestTheVersionFlagPrintsWhatTheCommandDoes(t *testing.T) {
	_, want, _ := run(t, nil, "version")
	if code, out, errs := run(t, nil, "--version"); code != exitOK || out != want || !strings.HasPrefix(out, "objstore "+version) {
		t.Errorf("status %d, output %q, expected %q: %s", code, out, want, errs)
	}
}
