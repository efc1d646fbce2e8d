// Package subcommand gives the command trees of objstore and pfc-check what cobra lacks: suggestions for mistyped subcommands,
// aliases, wrapped help, and completions for flags.
package subcommand

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
)

// Suggestions returns the subcommands of c that begin with word, or are at most two edits from it.
func Suggestions(c *cobra.Command, word string) []string {
	if word == "" {
		return nil
	}
	c.SuggestionsMinimumDistance = 2
	return c.SuggestionsFor(word)
}

// Unknown is the error for a word that is no subcommand of c. It suggests similar ones.
func Unknown(c *cobra.Command, word string) error {
	quote := func(name string) string { // without the program's name, which stands before every error
		_, path, _ := strings.Cut(c.CommandPath()+" "+name, " ")
		return strconv.Quote(path)
	}
	similar := Suggestions(c, word)
	if len(similar) == 0 {
		return fmt.Errorf("unknown command %s (%s --help)", quote(word), c.CommandPath())
	}
	for i, name := range similar {
		similar[i] = quote(name)
	}
	return fmt.Errorf("unknown command %s; did you mean %s? (%s --help)", quote(word), strings.Join(similar, " or "), c.CommandPath())
}

// FlagError is parse.FlagError for a command's flags. Flags are parsed before arguments are
// checked, so "admin infp --json" fails on --json; the mistyped subcommand is reported instead.
func FlagError(c *cobra.Command, err error) error {
	if args := c.Flags().Args(); c.HasSubCommands() && len(args) > 0 {
		if wrong := c.ValidateArgs(args); wrong != nil {
			return wrong
		}
	}
	return parse.FlagError(err)
}

// RefuseEmptyArguments makes c and every command below it refuse an empty argument, which is usually a shell variable that is not
// set. A command's own check comes first, and usage gives the error its exit status.
func RefuseEmptyArguments(c *cobra.Command, usage func(error) error) {
	check := c.Args
	c.Args = func(c *cobra.Command, args []string) error {
		if check != nil {
			if err := check(c, args); err != nil {
				return err
			}
		}
		if i := slices.Index(args, ""); i >= 0 {
			return usage(fmt.Errorf("argument %d is empty; give a value, or leave it out (%s --help)", i+1, c.CommandPath()))
		}
		return nil
	}
	for _, sub := range c.Commands() {
		RefuseEmptyArguments(sub, usage)
	}
}
