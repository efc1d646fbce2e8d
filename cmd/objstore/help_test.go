package main

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"objstore/internal/fabric/cli"
)

func helpExamples(c *cobra.Command) []string {
	examples := strings.FieldsFunc(c.Example, func(r rune) bool { return r == '\n' })
	for _, sub := range c.Commands() {
		examples = append(examples, helpExamples(sub)...)
	}
	return examples
}

func TestHelpExamplesHaveValidFlagsAndArguments(t *testing.T) {
	examples := helpExamples(newRoot(env{}))
	if len(examples) == 0 {
		t.Fatal("no command has an example")
	}
	for _, example := range examples {
		commands := docCommands("```sh\n" + example + "\n```")
		if len(commands) == 0 {
			t.Errorf("%s: no objstore command", example)
		}
		for _, c := range commands {
			if err := c.check(); err != nil {
				t.Errorf("%s: %v", example, err)
			}
		}
	}
}

func TestAMistypedSubcommandGetsASuggestionAtEveryLevel(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		path := strings.Fields(c.CommandPath())[1:]
		want := exitUsage
		if c.Name() == "pfc-check" {
			want = cli.StatusUsage
		}
		for _, sub := range c.Commands() {
			typo := sub.Name()[:len(sub.Name())-1] + "_"
			for _, rest := range [][]string{{"argument"}, {"argument", "--no-such-flag"}} {
				args := slices.Concat(path, []string{typo}, rest)
				code, _, errs := run(t, nil, args...)
				_, suggested, _ := strings.Cut(errs, "did you mean")
				if code != want || !strings.Contains(suggested, strconv.Quote(shortPath(sub))) {
					t.Errorf("%q: status %d: %s", args, code, errs)
				}
			}
			walk(sub)
		}
	}
	walk(newRoot(env{}))
}

func TestHelpGivesAFirstStepAndGroupsEveryCommand(t *testing.T) {
	for first, args := range map[string][]string{"objstore dev": {"--help"}, "objstore admin info": {"admin", "--help"}} {
		_, out, _ := run(t, nil, args...)
		opening, _, _ := strings.Cut(out, "Usage:")
		if !strings.Contains(opening, first) || strings.Contains(out, "Commands:") { // cobra's headings for ungrouped ones
			t.Errorf("%q printed:\n%s", args, out)
		}
	}
}
