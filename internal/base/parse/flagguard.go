package parse

import (
	"errors"

	"github.com/spf13/pflag"
)

// RefuseEmpty makes an empty argument an error for these flags. Otherwise it counts as no flag, so
// --expires "$UNSET" would create a key that never expires.
func RefuseEmpty(f *pflag.FlagSet, names ...string) {
	for _, name := range names {
		guard(f, name, func(text string) error {
			if text == "" {
				return errors.New("the value is empty; give one, or leave out the flag")
			}
			return nil
		})
	}
}

// RefuseSecond makes a second, different argument an error for these flags. Otherwise the last one
// wins, so a command with --user a --user b would succeed and leave out a.
func RefuseSecond(f *pflag.FlagSet, names ...string) {
	for _, name := range names {
		var earlier string
		guard(f, name, func(text string) error {
			if earlier != "" && text != earlier {
				return errors.New("give this flag only once; a second value would replace the first")
			}
			earlier = text
			return nil
		})
	}
}

// guard runs check on each argument of a flag that this package has defined.
func guard(f *pflag.FlagSet, name string, check func(text string) error) {
	value, ok := f.Lookup(name).Value.(*Value)
	if !ok {
		panic("parse: --" + name + " was defined by another package")
	}
	set := value.set
	value.set = func(text string) error {
		if err := check(text); err != nil {
			return err
		}
		return set(text)
	}
}
