package parse

import (
	"math"
	"strconv"
	"strings"
	"testing"
	"time"
)

// check tests accepted spellings, also with stray characters around them, and the cause given for refused ones.
func check[T comparable](t *testing.T, read Func[T], accepted map[string]T, refused map[string]string) {
	t.Helper()
	for text, want := range accepted {
		for _, typed := range []string{text, " " + text + "\r\n", "\ufeff" + text + "\u00a0"} {
			if got, err := read(typed); err != nil || got != want {
				t.Errorf("%q: got %v, %v; want %v", typed, got, err, want)
			}
		}
	}
	for text, cause := range refused {
		if got, err := read(text); err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: got %v, %v; want an error with %q", text, got, err, cause)
		}
	}
}

func TestWords(t *testing.T) {
	check(t, Switch, map[string]bool{"ON": true, "true": true, "1": true, "yes": true, "T": true, "Off": false, "0": false, "no": false, "F": false},
		map[string]string{"": "on or off", "2": "on or off"})
	check(t, Choice("info", "warn", "off"), map[string]string{"INFO": "info", "Warning": "warn", "false": "off"}, map[string]string{"true": "info, warn, off"})
	check(t, Name, map[string]string{" n1 ": "n1"}, map[string]string{" ": "only whitespace", "\u200b": "only whitespace"})
	check(t, Joined(Name), map[string]string{"a, B ,": "a,B", "a\r\nb": "a,b", `"a", "b"`: "a,b"}, map[string]string{",": "no items", " ": "no items", `"a`: "invalid list"})
	if got, err := Joined(Name)(""); got != "" || err != nil {
		t.Errorf("empty list: %q, %v", got, err)
	}
	check(t, Secret, nil, map[string]string{"hush\r": "line ending", " hush": "whitespace"})
}

func TestNumbers(t *testing.T) {
	check(t, IntIn(-1, 10_000), map[string]int{"0": 0, "00": 0, "-1": -1, "+5": 5, "010": 10, "09": 9, "0x68": 104, "10_000": 10_000},
		map[string]string{"": "invalid", "1,000": "commas", "1.000": "points", "1k": "units", "10001": "use -1 to 10000", "99999999999999999999": "out of range"})
	check(t, OrGoLiteral(Size), map[string]int64{"010": 8, "0x1000": 4096, "4_096": 4096, "4KiB": 4096}, nil)
}

func TestSizes(t *testing.T) {
	check(t, Size, map[string]int64{"0": 0, "010": 10, "0B": 0, "08KiB": 8192, "1MB": 1e6, "1M": 1e6, "4k": 4000, "1Mi": 1 << 20, "1 MiB": 1 << 20,
		"1.5GiB": 3 << 29, ".5kib": 512, "1.1KiB": 1126, "8.2MB": 8_200_000, "2TiB": 2 << 40, "9223372036854775807": math.MaxInt64},
		map[string]string{"": "a number", "MiB": "a number", "1,5GiB": "comma", "1,000": "comma", "1.000": "fraction", "0.0001KB": "fraction",
			"-1": "negative", "1Gbit": "unknown unit", "1e6": "invalid", "1 000": "invalid", "8EiB": "out of range"})
	check(t, SizeIn(4<<20, 1<<30, 4096), map[string]int64{"64MB": 64e6, "1GiB": 1 << 30}, map[string]string{
		"4MB": "(4000000 bytes) is out of range: use 4MiB to 1GiB; MB is a decimal unit, so try 4MiB",
		"10m": "not a multiple of 4KiB; MB is a decimal unit, so try 10MiB", "64": "(64 bytes) is out of range"})
}

func TestDurations(t *testing.T) {
	check(t, Duration, map[string]time.Duration{"0": 0, "-1s": -time.Second, "7d": 168 * time.Hour, "1w": 168 * time.Hour, "1.5D": 36 * time.Hour,
		"1 day 12h": 36 * time.Hour, "1h 30m": 90 * time.Minute, "10 MIN": 10 * time.Minute, "5 µs": 5 * time.Microsecond},
		map[string]string{"": "a unit", "30": "30s or 30m", "1h30": "30 has no unit", "1M": "months", "1y": "unknown unit", "1,5h": "comma",
			"-1d": "positive", "106752d": "out of range", "106751d 24h": "out of range", "9999999999h": "out of range"})
}

func TestAddresses(t *testing.T) {
	malformed := map[string]string{"": "empty", "http://": "empty", "h:1/b": "path", "http://h/b": "path", "http://h?sig=hush": "query", "ftp://h": "scheme",
		"u:hush@h": "password", "http://u:hush@h/b": "password", "h:70000": "65535", "h:9o": "65535", "a b": "space", "a,b": "one HOST",
		"h:1:2": "IPv6", "10.0.0.256": "neither", "10.0.0.1.9002": "neither", "a..b": "neither", "9002": "host is missing", "h:0": "65535", "h:": "65535"}
	check(t, Peer, map[string]string{"h": "h", "http://h:1": "h:1", "h:1/": "h:1", "HTTPS://n_1.example.:1/": "n_1.example.:1", ":1": ":1",
		"::1": "::1", "[::1]": "::1", "[fe80::1%eth0]:1": "[fe80::1%eth0]:1"}, malformed)
	malformed["h:443"], malformed["tcp://h"] = "https://", "https://"
	check(t, Endpoint("9001"), map[string]string{"h": "http://h:9001", "h:1/": "http://h:1", "http://h": "http://h", "HTTPS://h:1/": "https://h:1",
		"::1": "http://[::1]:9001", "http://u:p@h": "http://u:p@h", "http://[fe80::1%25eth0]:1": "http://[fe80::1%25eth0]:1"}, malformed)
	check(t, Listen("9"), map[string]Addr{"1": {Port: "1"}, ":0": {Port: "0"}, "::": {Host: "::", Port: "9"}, "https://h:1/": {"https", "h", "1"}}, nil)
}

// roundTrip checks that an accepted value is read the same way after it has been formatted.
func roundTrip[T comparable](t *testing.T, text string, read Func[T], format func(T) string) {
	t.Helper()
	if v, err := read(text); err == nil {
		if again, err := read(format(v)); err != nil || again != v {
			t.Fatalf("%q gave %v, and then %v, %v", text, v, again, err)
		}
	}
}

func FuzzValues(f *testing.F) {
	for _, seed := range []string{"ON", "010", "1.5 GiB", "1,5G", "1w 2d3h", "http://h:1/", "[::1%a]:1", "/mnt//d/", `a, "b"`,
		"[::%\xb3]", "[::% ]", "a /", `""","""`} {
		f.Add(seed)
	}
	same := func(s string) string { return s }
	f.Fuzz(func(t *testing.T, text string) {
		roundTrip(t, text, Switch, FormatSwitch)
		roundTrip(t, text, Size, FormatSize)
		roundTrip(t, text, Duration, FormatDuration)
		roundTrip(t, text, Joined(Choice("a", "b", "on")), same)
		roundTrip(t, text, Joined(Name), same)
		roundTrip(t, text, Path, same)
		roundTrip(t, text, Peer, same)
		roundTrip(t, text, Endpoint("1"), same)
		roundTrip(t, text, RemotePath, func(p string) string { return p + "/" })
		if want, err := strconv.Atoi(text); err == nil {
			check(t, Int[int], map[string]int{text: want}, nil)
		}
	})
}
