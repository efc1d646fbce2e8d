package fabric

import (
	"testing"
)

func FuzzPCIConfig(f *testing.F) {
	for _, text := range []string{"4096 34:60 60:1000 68:0050", "4096 34:40 40:1000 100:0d000100 106:1d00", "64 34:40", "4096 34:40 40:0140", "4096 100:01001010 101:"} {
		b, err := binaryFile(text)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(_ *testing.T, b []byte) {
		readRequest("x", b)
		relaxedOrdering("x", b)
		_, _ = acsRedirect(b)
	})
}

func TestACapabilityListThatLoopsIsRefused(t *testing.T) {
	b, err := binaryFile("4096 34:40 40:0140 100:01000110")
	if err != nil {
		t.Fatal(err)
	}
	if r := readRequest("x", b); r.State != Failed {
		t.Errorf("%+v", r)
	}
	if on, err := acsRedirect(b); err == nil {
		t.Errorf("a loop of extended capabilities: %t", on)
	}
}
