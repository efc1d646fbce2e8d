package fabric

import (
	"slices"
	"testing"
)

func FuzzParseOverride(f *testing.F) {
	f.Add("Global tclass=106\nsrc_ip=10.0.0.1,dst_ip=10.0.0.0/24,tclass=0")
	f.Add("Global tclass=256")
	f.Fuzz(func(t *testing.T, text string) {
		o, _ := parseOverride(text)
		if classes := append([]int{o.global}, o.rules...); slices.Min(classes) < -1 || slices.Max(classes) > maxTrafficClass {
			t.Errorf("%q parses as %+v", text, o)
		}
	})
}
