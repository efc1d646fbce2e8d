package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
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
		line, _, _ := strings.Cut(example, ">")
		c, args, err := newRoot(env{}).Find(strings.Fields(line)[1:])
		if err == nil {
			err = c.ParseFlags(args)
		}
		if err == nil {
			err = c.ValidateArgs(c.Flags().Args())
		}
		if err != nil {
			t.Errorf("%s: %v", example, err)
		}
	}
}
