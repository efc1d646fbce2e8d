package rdma

import (
	"testing"
	"time"
)

func TestATimeoutIsOneNumberOfSeconds(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"10": 10 * time.Second, " 600 ": 10 * time.Minute, "30s": 30 * time.Second, "4000000000": MaxTimeout,
		"": 0, "9": 0, "-30": 0, "30.5": 0, "500ms": 0, "30,60": 0,
	} {
		if got, err := ParseTimeout([]string{text}); got != want || (err != nil) != (want == 0) {
			t.Errorf("%q: %v, %v; expected %v", text, got, err, want)
		}
	}
	if _, err := ParseTimeout([]string{"30", "60"}); err == nil {
		t.Error("two values were accepted")
	}
}

func FuzzParseTimeout(f *testing.F) {
	f.Add("30")
	f.Add("99999999999999999999")
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := ParseTimeout([]string{text}); err == nil && (got < MinTimeout || got > MaxTimeout) {
			t.Errorf("%q: %v is out of bounds", text, got)
		}
	})
}
