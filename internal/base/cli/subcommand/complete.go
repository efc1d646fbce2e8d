package subcommand

import (
	"errors"
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"objstore/internal/base/parse"
)

// pathArgument matches the names that a usage line gives to local paths.
var pathArgument = regexp.MustCompile(`\b(\w*FILE|FOLDER|DIR|SOURCE|DEST)\b`)

// Complete tells shells what the flags and arguments of c and its subcommands take. Without it, they offer file names for everything.
//
// No flag declares its completions, so none can forget to. A flag takes a path if its help calls the value `file` or `folder`, and
// its choices are those that its parser lists when it refuses a value.
func Complete(c *cobra.Command) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.NoOptDefVal == "" {
			_ = c.RegisterFlagCompletionFunc(f.Name, completeFlag(f)) // it fails only for a flag that has one
		}
	})
	if c.ValidArgs == nil && c.ValidArgsFunction == nil && !pathArgument.MatchString(c.Use) {
		c.ValidArgsFunction = cobra.NoFileCompletions
	}
	for _, sub := range c.Commands() {
		Complete(sub)
	}
}

func completeFlag(f *pflag.Flag) cobra.CompletionFunc {
	switch name, _ := pflag.UnquoteUsage(f); name {
	case "file":
		return cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	case "folder":
		return cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
	}
	return func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if refusal, ok := errors.AsType[*parse.ChoiceError](f.Value.Set("?")); ok {
			return refusal.Words, cobra.ShellCompDirectiveNoFileComp
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}
