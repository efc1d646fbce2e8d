package subcommand

import (
	"slices"

	"github.com/spf13/cobra"
)

// synonyms gives the other verbs that people try for a command.
var synonyms = map[string][]string{
	"add":    {"create"},
	"create": {"add"},
	"remove": {"delete", "rm"},
	"list":   {"ls"},
}

// AddAliases lets every command below c answer to the synonyms of its name, unless a sibling has that name.
// A put replaces what exists, which add and create do not suggest, so those verbs only get a hint.
func AddAliases(c *cobra.Command) {
	for _, sub := range c.Commands() {
		for _, alias := range synonyms[sub.Name()] {
			if !slices.ContainsFunc(c.Commands(), func(s *cobra.Command) bool { return s.Name() == alias || s.HasAlias(alias) }) {
				sub.Aliases = append(sub.Aliases, alias)
			}
		}
		if sub.Name() == "put" {
			sub.SuggestFor = append(sub.SuggestFor, "add", "create")
		}
		AddAliases(sub)
	}
}
