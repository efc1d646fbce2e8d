package fabric

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"
)

// evil clears a terminal, turns the direction of writing, hides characters and starts lines.
const evil = "\x1b[2J\u202e\u2066\u200b\u009b1m\u2028\nFAIL  L0 forged\x7f"

// strained reports what may not be shown of a text.
func strained(text string) bool {
	return strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }) || strings.Contains(text, "\nFAIL  L0 forged")
}

// spoil puts evil, and a lot of it, into every text of decoded JSON that may have any.
func spoil(v any, more string) any {
	switch v := v.(type) {
	case map[string]any:
		out := map[string]any{}
		for k, x := range v {
			switch text, is := x.(string); {
			case is && k != "state" && k != "taken" && k != "addr" && k != "kind" && k != "link_layer":
				out[k] = text + more
			default:
				out[k] = spoil(x, more)
			}
		}
		return out
	case []any:
		for i, x := range v {
			if text, is := x.(string); is {
				v[i] = text + more
			} else {
				v[i] = spoil(x, more)
			}
		}
		return v
	}
	return v
}

// TestNothingThatAnAgentSaysHarmsATerminal: an agent answers with harmful texts everywhere.
//
//test:race-soak
func TestNothingThatAnAgentSaysHarmsATerminal(t *testing.T) {
	for name, more := range map[string]string{"characters": evil, "length": strings.Repeat("x", 1<<20)} {
		var members []Member
		for i := range 2 {
			b, err := json.Marshal(edited(t, "mlx5", "ens1f0np0 pause rx=on tx=on", "proc/self/status = CapEff:\t0").host(t.Context()))
			if err != nil {
				t.Fatal(err)
			}
			var v any
			in := json.NewDecoder(bytes.NewReader(b))
			in.UseNumber() // no limit is 2^64-1
			if err := in.Decode(&v); err != nil {
				t.Fatal(err)
			}
			if i == 1 {
				v = spoil(v, more)
			}
			h := new(Host)
			if b, err = json.Marshal(v); err == nil {
				err = json.Unmarshal(b, h)
			}
			if err != nil {
				t.Fatal(err)
			}
			h.Skipped = append(h.Skipped, Skipped{"LLDP" + more, "no" + more})
			members = append(members, Member{Name: h.Name, Host: h})
		}
		members = append(members, Member{Name: "gone", Err: errors.New("refused" + more)})
		r := JudgeCluster(members, time.Now(), DefaultOptions())
		r.Add(&Phase{Layer: L6, Kind: OneToOne, Flows: []Flow{{From: "a" + more, To: "b", Err: "no" + more}},
			Ends: []End{{Host: "a" + more, Device: "d" + more, Driver: "mlx5_core"}}})
		var prom strings.Builder
		if err := r.WritePrometheus(&prom); err != nil {
			t.Fatal(err)
		}
		b, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		for what, text := range map[string]string{"table": table(t, r, true), "prometheus": prom.String(), "JSON": string(b)} {
			if strained(text) {
				t.Errorf("%s: the %s has characters that are not shown", name, what)
			}
		}
		for _, x := range r.Results {
			if len(x.Host) > maxName || len(x.Subject) > maxName || len(x.Read) > maxTold || len(x.Expected) > maxTold || len(x.Fix) > maxTold {
				t.Errorf("%s: %s has texts of %d, %d, %d, %d and %d bytes", name, x.Check, len(x.Host), len(x.Subject), len(x.Read), len(x.Expected), len(x.Fix))
			}
		}
	}
}

// TestNothingInAKeptResultHarmsABanner: its file may come from another host.
func TestNothingInAKeptResultHarmsABanner(t *testing.T) {
	long := strings.Repeat("y", 1<<20)
	r := &Report{Schema: SchemaVersion, Verdict: Fail, Exit: 2, Mode: "host" + evil, Taken: time.Now(), Hosts: []string{evil},
		Results: []Result{{Check: "qos.pfc" + evil, Host: "h" + evil, Subject: "s" + long, Verdict: Fail, Read: "read" + evil + long}},
		Facts:   map[string]string{"host1 mlx5_0" + evil: long, "host1 a": evil}}
	b, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	if r, err = ParseReport(b); err != nil {
		t.Fatal(err)
	}
	k := Kept{Found: true, Report: r, Drift: drift(r.Facts, "host1", map[string]string{})}
	_, refused := k.Start(false)
	warned, err := k.Start(true)
	if refused == nil || err != nil {
		t.Fatalf("%v, %v", refused, err)
	}
	for _, text := range append(slices.Concat(warned, k.Drift, r.Hosts), refused.Error(), r.Mode, r.Results[0].Read, r.Results[0].Check) {
		if strained(text) || strings.Contains(text, "\n") || len(text) > maxTold {
			t.Errorf("%d bytes: %q", len(text), text[:min(len(text), 300)])
		}
	}
}

func TestATextIsCutBetweenCharacters(t *testing.T) {
	for limit := len(cut) + 1; limit < 40; limit++ {
		if got := printable(strings.Repeat("é", 30), limit); len(got) > limit || !utf8.ValidString(got) || !strings.HasSuffix(got, cut) {
			t.Errorf("limit %d: %q", limit, got)
		}
	}
	if got := printable("PFC on 24–31\tand\nmore µs", maxTold); got != "PFC on 24–31 and more µs" {
		t.Errorf("%q", got)
	}
	if got := printable("\xff\u202d\u200f\ufeff", maxTold); got != "????" {
		t.Errorf("%q", got)
	}
}

func FuzzPrintable(f *testing.F) {
	f.Add(evil, 10)
	f.Fuzz(func(t *testing.T, s string, limit int) {
		limit = min(max(limit, len(cut)), 1<<16)
		if got := printable(s, limit); len(got) > limit || strings.ContainsFunc(got, foreign) {
			t.Errorf("limit %d: %q", limit, got)
		}
	})
}
