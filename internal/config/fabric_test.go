package config

import (
	"strings"
	"testing"
)

func TestParsePKey(t *testing.T) {
	for in, want := range map[string]uint16{"auto": 0, " AUTO ": 0, "0x8001": 0x8001, "0X7FFF": 0x7fff, "ffff": 0xffff, "0x0012": 0x12, "5": 5} {
		if got, err := ParsePKey(in); err != nil || got != want {
			t.Errorf("ParsePKey(%q) = %#x, %v; want %#x", in, got, err, want)
		}
	}
	for _, in := range []string{"", "0x", "0", "0x8000", "8001", "32769", "0x10001", "-1", "0x+1", "0x0x1", "0x8_01", "default"} {
		if got, err := ParsePKey(in); err == nil || !strings.Contains(err.Error(), "such as 0x8001") {
			t.Errorf("ParsePKey(%q) = %#x, %v; want an error with an example", in, got, err)
		}
	}
}

func TestAutoNumbers(t *testing.T) {
	for in, want := range map[string]int{"auto": Auto, " Auto": Auto, "0": 0, " 3 ": 3, "15": 15} {
		if s, err := Load([]string{"OBJ_RDMA_SERVICE_LEVEL=" + in}); err != nil || s.RDMAServiceLevel != want {
			t.Errorf("%q is not read as %d: %v", in, want, err)
		}
	}
	for in, want := range map[string]string{"": "unset the variable", "-1": "0 to 15", "16": "0 to 15", "3.0": "whole number", "three": "whole number"} {
		if _, err := Load([]string{"OBJ_RDMA_SERVICE_LEVEL=" + in}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", in, err, want)
		}
	}
}

func FuzzFabricSettings(f *testing.F) {
	for _, v := range []string{"auto", "0x8001", "8001", "FFFF", "0x8000", "15", "-1", " 7"} {
		f.Add(v)
	}
	f.Fuzz(func(t *testing.T, v string) {
		var key uint16
		var level int
		for _, e := range []entry{pkeyEntry("key", &key, ""), autoIntEntry("level", &level, 15, "")} {
			if e.set(v) != nil {
				continue
			}
			if key == 0x8000 || level < Auto || level > 15 {
				t.Fatalf("%q gave key %#x, level %d", v, key, level)
			}
			wantKey, wantLevel := key, level
			if err := e.set(e.show()); err != nil || key != wantKey || level != wantLevel {
				t.Fatalf("%s: %q does not survive being shown and read again: %v", e.name, v, err)
			}
		}
	})
}
