package estimate

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestTheManualsExampleFollowsTheFormulas(t *testing.T) {
	manual, err := os.ReadFile("../../../../docs/operations/plan.md")
	if err != nil {
		t.Fatal(err)
	}
	h, err := Parse(Example + ",clients=16")
	if err != nil {
		t.Fatal(err)
	}
	for path := range FastPut + 1 {
		limits, row := h.Limits(path, 400, 0), "|"
		for _, name := range []string{NodePorts, Drives, Cores, ClientPorts} {
			i := slices.IndexFunc(limits, func(l Limit) bool { return l.Name == name })
			cell := fmt.Sprintf("%.0f", limits[i].GBPerS*h.Clients)
			if i == 0 {
				cell = "**" + cell + "**"
			}
			row += " " + cell + " |"
		}
		if !strings.Contains(string(manual), row) {
			t.Errorf("plan.md lacks the row %s", row)
		}
	}
}

func TestParseNamesWhatIsWrong(t *testing.T) {
	for text, want := range map[string]string{"": "unknown name", "nodes=4": "gbps is missing", Example + ",k=4": "m is missing",
		Example + ",read=6000": "GB/s that a drive reads", Example + ",cores=NaN": "cores=NaN", Example + ", K=1, m=0": "<nil>"} {
		if _, err := Parse(text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v, expected %q", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(Example)
	f.Add(Example + ",nodes=1,k=1,m=0")
	f.Fuzz(func(t *testing.T, text string) {
		h, err := Parse(text)
		if err != nil {
			return
		}
		for _, l := range h.Limits(Put, 100, 1) {
			if l.GBPerS <= 0 || math.IsNaN(l.GBPerS) || math.IsInf(l.GBPerS, 0) {
				t.Errorf("%+v gives %+v", h, l)
			}
		}
	})
}
