package config

import (
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"objstore/internal/base/parse"
)

// entry is one row of the table, bound to a field. set parses and checks a value and stores it; show gives the field's
// value in the form that set reads.
type entry struct {
	name, kind, def, bounds, help string
	topic                         string // heading in docs/configuration.md
	secret                        bool
	derived                       bool // the value comes from the machine
	mustMatch                     bool // on every node; see shared
	set                           func(string) error
	show                          func() string
}

func expected(value, want string) error { return fmt.Errorf("invalid value %q: use %s", value, want) }

// bind connects e to the field p. A refused value leaves the field unchanged.
func bind[T any](e entry, p *T, read parse.Func[T], format func(T) string) entry {
	e.show = func() string { return format(*p) }
	e.set = func(text string) error {
		v, err := read(text)
		if err == nil {
			*p = v
		}
		return err
	}
	return e
}

// bindAuto is bind for a setting whose default is the word auto, stored as the given value.
func bindAuto[T comparable](e entry, p *T, auto T, read parse.Func[T], format func(T) string) entry {
	e.def, e.bounds = "auto", "auto|"+e.bounds
	return bind(e, p, parse.OrAuto(auto, read), func(v T) string {
		if v == auto {
			return "auto"
		}
		return format(v)
	})
}

func formatText(text string) string { return text }

func choiceEntry(name string, p *string, def, help string, values ...string) entry {
	return bind(entry{name: name, kind: "choice", def: def, bounds: strings.Join(values, "|"), help: help}, p, parse.Choice(values...), formatText)
}

func switchEntry(name string, p *bool, def, help string) entry {
	return bind(entry{name: name, kind: "switch", def: def, bounds: "on|off", help: help}, p, parse.Switch, parse.FormatSwitch)
}

func levelEntry(name string, p *slog.Level, def, help string) entry {
	return entry{name: name, kind: "choice", def: def, bounds: "debug|info|warn|error", help: help,
		show: func() string { return strings.ToLower(p.String()) },
		set: func(v string) error {
			level, err := parse.Choice("debug", "info", "warn", "error")(v)
			if err != nil {
				return err
			}
			return p.UnmarshalText([]byte(level))
		}}
}

// textEntry stores the canonical form that read returns. An empty value is accepted if the default is empty.
func textEntry(name string, p *string, def string, read parse.Func[string], help string) entry {
	return bind(entry{name: name, kind: "text", def: def, help: help}, p, func(v string) (string, error) {
		if v = parse.Trim(v); v == "" && def == "" {
			return "", nil
		}
		return read(v)
	}, formatText)
}

func secretEntry(name string, p *string, read parse.Func[string], help string) entry {
	return bind(entry{name: name, kind: "secret", secret: true, help: help}, p, read, formatText)
}

// hidden keeps every value but the default out of output.
func (e entry) hidden() entry {
	e.secret = true
	return e
}

func intEntry(name string, p *int, def, lo, hi int, help string) entry {
	e := entry{name: name, kind: "number", def: strconv.Itoa(def), bounds: fmt.Sprintf("%d..%d", lo, hi), help: help}
	return bind(e, p, parse.IntIn(lo, hi), strconv.Itoa)
}

func bytesEntry(name string, p *int64, def, lo, hi int64, help string) entry {
	e := entry{name: name, kind: "size", def: FormatSize(def), bounds: FormatSize(lo) + ".." + FormatSize(hi), help: help}
	return bind(e, p, parse.SizeIn(lo, hi, 1), FormatSize)
}

// autoBytesEntry is a size that is worked out from the drive unless it is given, as a multiple of unit; 0 is read as auto, too.
func autoBytesEntry(name string, p *int64, lo, hi, unit int64, help string) entry {
	return bindAuto(bytesEntry(name, p, 0, lo, hi, help), p, 0, func(v string) (int64, error) {
		if n, err := parse.Size(v); err != nil || n == 0 {
			return 0, err
		}
		return parse.SizeIn(lo, hi, unit)(v)
	}, FormatSize)
}

// capEntry is an optional limit in bytes. The word auto is stored as the given value.
func capEntry(name string, p *int64, auto, lo, hi int64, help string) entry {
	return bindAuto(bytesEntry(name, p, 0, lo, hi, help), p, auto, parse.SizeIn(lo, hi, 1), FormatSize)
}

func durationEntry(name string, p *time.Duration, def, lo, hi time.Duration, help string) entry {
	format := parse.FormatDuration
	e := entry{name: name, kind: "duration", def: format(def), bounds: format(lo) + ".." + format(hi), help: help}
	return bind(e, p, parse.DurationIn(lo, hi), format)
}

// durationOrOffEntry also accepts the word off, which it stores as 0. The number 0 is refused, because it could mean "at once".
func durationOrOffEntry(name string, p *time.Duration, def, lo, hi time.Duration, help string) entry {
	e := durationEntry(name, p, def, lo, hi, help)
	e.bounds = "off|" + e.bounds
	read := func(text string) (time.Duration, error) {
		if word := strings.ToLower(parse.Trim(text)); word == "off" || word == "never" {
			return 0, nil
		}
		d, err := parse.DurationIn(lo, hi)(text)
		if err != nil {
			err = fmt.Errorf("%w, or use off", err)
		}
		return d, err
	}
	return bind(e, p, read, func(d time.Duration) string {
		if d == 0 {
			return "off"
		}
		return parse.FormatDuration(d)
	})
}
