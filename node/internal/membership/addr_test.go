package membership

import "testing"

// Debian resolves a machine's own name to 127.0.1.1.
func TestAnExistingNodeThatNamesItselfDoesNotAdvertiseLoopback(t *testing.T) {
	if got, want := Advertise(":9002", "127.0.1.1", true), Advertise(":9002", "", true); got != want {
		t.Errorf("an existing node advertises %s, but %s without --join", got, want)
	}
	if got := Advertise(":9002", "127.0.1.1", false); !HostOf(got).IsLoopback() {
		t.Errorf("a node that joins over loopback advertises %s", got)
	}
}
