package sse_test

import (
	"os/exec"
	"testing"

	"objstore/internal/test/testenv"
)

func TestADecoderWrittenFromTheManualReadsTheVectors(t *testing.T) {
	const python = "/usr/bin/python3"
	err := exec.CommandContext(t.Context(), python, "-c", "import cryptography").Run()
	if err != nil {
		testenv.Missing(t, "python3-cryptography: %v; run scripts/test-tools", err)
	}
	testenv.DependOn(t, "testdata")
	out, err := exec.CommandContext(t.Context(), python, "testdata/decoder.py").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
