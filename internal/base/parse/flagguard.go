package parse

import (
	"errors"

	"github.com/spf13/pflag"
)

// ErrEmpty refuses an empty argument of a flag.
var ErrEmpty = errors.New("the value is empty; give one, or leave out the flag")

// AllowEmpty lets an empty argument stand for the zero value of these flags. That must do no harm if it is a slip.
func AllowEmpty(f *pflag.FlagSet, names ...string) {
	for _, name := range names {
		lookup(f, name).allowEmpty = true
	}
}

// RefuseSecond makes a second, different argument an error for these flags. Otherwise the last one
// wins, so a command with --user a --user b would succeed and leave out a.
func RefuseSecond(f *pflag.FlagSet, names ...string) {
	for _, name := range names {
		var earlier string
		value := lookup(f, name)
		set := value.set
		value.set = func(text string) error {
			if earlier != "" && text != earlier {
				return errors.New("give this flag only once; a second value would replace the first")
			}
			earlier = text
			return set(text)
		}
	}
}

// lookup returns a flag that this package has defined.
func lookup(f *pflag.FlagSet, name string) *Value {
	value, ok := f.Lookup(name).Value.(*Value)
	if !ok {
		panic("parse: --" + name + " was defined by another package")
	}
	return value
}
