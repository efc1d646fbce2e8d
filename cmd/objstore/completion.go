package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"objstore/internal/base/parse"
)

func newCompletion(e env) *cobra.Command {
	shells := []string{"bash", "zsh", "fish"}
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "print the completion script for bash, zsh or fish",
		Long: help(`
Print the script that completes objstore's commands and flags in SHELL: bash, zsh or fish.
The packages and make install already install these scripts. The one for bash needs the bash-completion package.`,
			"0  success", "2  unknown shell"),
		Example:   `  objstore completion bash > ~/.local/share/bash-completion/completions/objstore`,
		ValidArgs: shells,
		Args:      oneArgument("bash, zsh or fish"),
		RunE: func(c *cobra.Command, args []string) error {
			shell, err := parse.Choice(shells...)(args[0])
			if err != nil {
				return usage(fmt.Errorf("shell: %w", err))
			}
			switch shell {
			case "bash":
				return c.Root().GenBashCompletionV2(e.out, true)
			case "zsh":
				return c.Root().GenZshCompletion(e.out)
			default:
				return c.Root().GenFishCompletion(e.out, true)
			}
		},
	}
}

// unquoteFlagHelp removes the backquotes that name a flag's value in --help. A shell would show them in its completions.
func unquoteFlagHelp(c *cobra.Command) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) { _, f.Usage = pflag.UnquoteUsage(f) })
	for _, sub := range c.Commands() {
		unquoteFlagHelp(sub)
	}
}
