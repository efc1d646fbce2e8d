package fabric

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// numberSpans returns the start and end of every number in a JSON text.
func numberSpans(text []byte) (spans [][2]int) {
	in := json.NewDecoder(bytes.NewReader(text))
	in.UseNumber()
	for token, err := in.Token(); err == nil; token, err = in.Token() {
		if n, ok := token.(json.Number); ok {
			end := int(in.InputOffset())
			spans = append(spans, [2]int{end - len(n), end})
		}
	}
	return spans
}

// FuzzAgentNumbers replaces one number in an agent's answer. No value may crash the coordinator.
// The seeds put one extreme value in each position.
//
//test:norace
func FuzzAgentNumbers(f *testing.F) {
	extremes := []string{"-1", "0", "8", "64", "255", "65535",
		strconv.Itoa(math.MinInt64), strconv.Itoa(math.MaxInt64), "18446744073709551615"}
	type position struct {
		good          *Host
		before, after []byte
	}
	var positions []position
	for _, base := range []string{"mlx5", "ice"} {
		good := edited(f, base, "", "").host(f.Context())
		h := edited(f, base, "", "").host(f.Context())
		port := h.Device[0].Port[0]
		lower := port.Netdev[0]
		port.Netdev[0] = &Netdev{Name: "bond0.7", Kind: KindVLAN, MTU: lower.MTU, State: lower.State,
			Lower: []*Netdev{lower}, VLAN: &VLAN{ID: 7, Egress: measured(map[int]int{3: 3})}}
		h.Node = &NodeFacts{ID: 1, PoolBytes: 1 << 20}
		answer, err := json.Marshal(h)
		if err != nil {
			f.Fatal(err)
		}
		for _, span := range numberSpans(answer) {
			f.Add(uint(len(positions)), extremes[len(positions)%len(extremes)])
			positions = append(positions, position{good, answer[:span[0]], answer[span[1]:]})
		}
	}
	if len(positions) < 100 {
		f.Fatalf("the answers have only %d numbers", len(positions))
	}
	f.Fuzz(func(t *testing.T, index uint, number string) {
		at, bad := positions[index%uint(len(positions))], new(Host)
		if err := json.Unmarshal(slices.Concat(at.before, []byte(number), at.after), bad); err != nil {
			if number == "0" {
				t.Errorf("zero fits everywhere, but: %v", err)
			}
			return
		}
		members := []Member{{Name: "good", Host: at.good}, {Name: "bad", Host: bad}}
		for _, opt := range []Options{DefaultOptions(), {Priority: 7, DSCP: 63, Pool: MaxPool}} {
			r := JudgeCluster(members, time.Now(), opt)
			rails(members, []Remote{&peer{}, &peer{}}, opt)
			if slices.ContainsFunc(r.Results, func(x Result) bool { return x.Verdict < Pass || x.Verdict > Fail }) {
				t.Errorf("%+v", r.Results)
			}
		}
	})
}

// answering is a host whose answer to everything is one text.
type answering string

func (a answering) Call(_ context.Context, _ string, _, into any) error {
	return json.Unmarshal([]byte(a), into)
}
func (a answering) Close() error { return nil }

// TestAnAgentWithMorePartsThanAMachineHasIsRefused: a finding of each would be kept.
func TestAnAgentWithMorePartsThanAMachineHasIsRefused(t *testing.T) {
	for name, form := range map[string]string{"devices": `{"devices":[%s]}`, "ports": `{"devices":[{"ports":[%s]}]}`, "interfaces": `{"devices":[{"ports":[{"netdevs":[%s]}]}]}`,
		"slaves": `{"devices":[{"ports":[{"netdevs":[{"lower":[%s]}]}]}]}`, "skipped facts": `{"skipped":[%s]}`} {
		for n, want := range map[int]bool{1000: true, maxParts + 1: false} {
			many := fmt.Sprintf(form, strings.TrimSuffix(strings.Repeat("{},", n), ","))
			if _, err := askHost(t.Context(), answering(many), 0); (err == nil) != want || err != nil && !strings.Contains(err.Error(), strconv.Itoa(maxParts)) {
				t.Errorf("%d %s: %v", n, name, err)
			}
		}
	}
}

// TestAnAgentCannotWriteIntoTheCommandsOfAFix: an operator copies them into a shell.
func TestAnAgentCannotWriteIntoTheCommandsOfAFix(t *testing.T) {
	for _, name := range []string{"ens1;reboot", "$(reboot)", "`reboot`", "a b", "a|b", "a&b", "a>b", "--all", "a\nb", "a'b", "ens\u202e1", strings.Repeat("a", maxName+1)} {
		for what, spoil := range map[string]func(h *Host){
			"a listed device": func(h *Host) { h.Devices.Value[0] = name },
			"a device":        func(h *Host) { h.Device[0].Name = name },
			"a slot":          func(h *Host) { h.Device[0].PCI.Address.Value = name },
			"an interface":    func(h *Host) { h.Device[0].Port[0].Netdev[0].Name = name },
			"a slave":         func(h *Host) { bonded(h).Name = name },
			"a GID":           func(h *Host) { h.Device[0].Port[0].GIDs[0].Netdev = name },
		} {
			h := edited(t, "mlx5", "", "").host(t.Context())
			spoil(h)
			b, err := json.Marshal(h)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := askHost(t.Context(), answering(b), 0); err == nil || !strings.Contains(err.Error(), "commands") {
				t.Errorf("%s called %q: %v", what, name, err)
			}
		}
	}
	entries, err := filepath.Glob("testdata/base/*.txtar")
	if err != nil || len(entries) == 0 {
		t.Fatalf("%d fixtures, %v", len(entries), err)
	}
	for _, name := range entries {
		b, err := json.Marshal(loadFixture(t, name).host(t.Context()))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := askHost(t.Context(), answering(b), 0); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
