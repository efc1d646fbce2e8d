package parse

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// Value is a flag value that one of this package's parsers reads. It implements pflag.Value and flag.Value.
//
// An empty argument is usually a shell variable that is not set. If it counted as no flag, --expires "$UNSET" would create a key
// that never expires. So every flag refuses it, unless AllowEmpty has named that flag. Without its quotes, the variable
// vanishes, and --exclude $UNSET --dry-run would start a real run. So no flag takes another flag of its command as its value.
type Value struct {
	flags      *pflag.FlagSet
	kind, text string
	set        func(text string) error
	allowEmpty bool
}

// String returns the text that the flag was last set to.
func (v *Value) String() string { return v.text }

// Type returns the placeholder for help texts.
func (v *Value) Type() string { return v.kind }

// Set parses text and stores the result.
func (v *Value) Set(text string) error {
	name, _, _ := strings.Cut(text, "=")
	long, isLong := strings.CutPrefix(name, "--")
	if (isLong && v.flags.Lookup(long) != nil) || (len(name) == 2 && name[0] == '-' && v.flags.ShorthandLookup(name[1:]) != nil) {
		return errors.New("that is a flag, so the value is missing; give one, or leave out the flag")
	}
	v.text = text
	err := v.set(text)
	if err == nil && text == "" && !v.allowEmpty {
		return ErrEmpty
	}
	return err
}

// Var defines a flag that read parses into p. The default is written as a user would type it. If it is empty, the flag
// is optional, and its default is the zero value.
func Var[T any](f *pflag.FlagSet, p *T, name, def string, read Func[T], usage string) {
	define(f, p, "value", name, def, read, usage)
}

func define[T any](f *pflag.FlagSet, p *T, kind, name, def string, read Func[T], usage string) {
	v := &Value{flags: f, kind: kind, text: def, set: func(text string) (err error) {
		var value T
		if text != "" || def != "" {
			value, err = read(text)
		}
		*p = value
		return err
	}}
	if err := v.set(def); err != nil {
		panic(fmt.Sprintf("parse: default of --%s: %v", name, err))
	}
	f.Var(v, name, usage)
}

// BoolVar defines a switch: --name turns it on, and --name=VALUE takes what Switch reads.
func BoolVar(f *pflag.FlagSet, p *bool, name string, def bool, usage string) {
	define(f, p, "bool", name, strconv.FormatBool(def), Switch, usage)
	f.Lookup(name).NoOptDefVal = "true"
}

// IntVar defines a flag for a whole number.
func IntVar[T int | int64](f *pflag.FlagSet, p *T, name string, def T, usage string) {
	define(f, p, "int", name, strconv.FormatInt(int64(def), 10), OrGoLiteral(Int[T]), usage)
}

// DurationVar defines a flag for a duration.
func DurationVar(f *pflag.FlagSet, p *time.Duration, name string, def time.Duration, usage string) {
	text := "0" // help texts omit this default, but not "0s"
	if def != 0 {
		text = FormatDuration(def)
	}
	define(f, p, "duration", name, text, Duration, usage)
}

// RepeatedVar defines a flag that takes a list and may be repeated. Each use appends to p.
func RepeatedVar[T any](f *pflag.FlagSet, p *[]T, name string, read Func[T], usage string) {
	f.Var(&Value{flags: f, kind: "list", set: func(text string) error {
		items, err := List(read)(text)
		*p = append(*p, items...)
		return err
	}}, name, usage)
}

// AppendVar is RepeatedVar for one item at each use. read gets the whole text.
func AppendVar[T any](f *pflag.FlagSet, p *[]T, name string, read Func[T], usage string) {
	f.Var(&Value{flags: f, kind: "value", set: func(text string) error {
		item, err := read(text)
		*p = append(*p, item)
		return err
	}}, name, usage)
}

// FlagError shortens pflag's error for a refused value to "--name: cause". It returns other errors unchanged.
func FlagError(err error) error {
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return fmt.Errorf("--%s: %w", invalid.GetFlag().Name, invalid.Unwrap())
	}
	return err
}
