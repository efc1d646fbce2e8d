package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"objstore/internal/base/cli/subcommand"
	"objstore/internal/fabric/cli"
)

// eachCommand visits c and all below it. path leads from c to the command.
func eachCommand(c *cobra.Command, visit func(c *cobra.Command, path []string)) {
	visit(c, strings.Fields(c.CommandPath())[1:])
	for _, sub := range c.Commands() {
		eachCommand(sub, visit)
	}
}

func TestEveryNounAcceptsTheUsualVerbs(t *testing.T) {
	root, tried := newRoot(env{}), 0
	eachCommand(root, func(c *cobra.Command, path []string) {
		for _, verbs := range [][]string{{"add", "create"}, {"remove", "delete", "rm"}, {"list", "ls"}} {
			if !slices.Contains(verbs, c.Name()) {
				continue
			}
			for _, verb := range verbs {
				tried++
				if found, _, _ := root.Find(append(slices.Clone(path[:len(path)-1]), verb)); found != c {
					t.Errorf("%s in place of %s leads to %s", verb, c.CommandPath(), found.CommandPath())
				}
			}
		}
	})
	if code, _, errs := run(t, nil, "admin", "role", "add", "ci"); code != exitUsage || !strings.Contains(errs, `"admin role put"`) {
		t.Errorf("add in place of put, which would replace a role: status %d, %s", code, errs)
	}
	if tried < 50 {
		t.Errorf("tried only %d verbs", tried)
	}
	for _, line := range []string{"cluster token", "admin cluster token", "cluster rotate-keys", "admin cluster rotate-keys"} {
		if c, _, _ := root.Find(strings.Fields(line)); shortPath(c) != line {
			t.Errorf("%s leads to %s", line, c.CommandPath())
		}
	}
}

func TestNoHelpLineIsTooWide(t *testing.T) {
	for _, newTree := range []func() *cobra.Command{
		func() *cobra.Command { return newRoot(env{}) },
		func() *cobra.Command { return cli.New(cli.Env{}) },
	} {
		eachCommand(newTree(), func(c *cobra.Command, path []string) {
			var out strings.Builder
			root := newTree()
			root.SetOut(&out)
			root.SetArgs(append(path, "--help"))
			if err := root.Execute(); err != nil || !strings.Contains(out.String(), "Usage:") {
				t.Errorf("%s: %v: %s", c.CommandPath(), err, out.String())
			}
			for line := range strings.SplitSeq(out.String(), "\n") {
				if utf8.RuneCountInString(line) > subcommand.HelpWidth {
					t.Errorf("%s: %s", c.CommandPath(), line)
				}
			}
		})
	}
}

// complete returns what a shell is told to offer after args.
func complete(t *testing.T, args ...string) (words []string, directive cobra.ShellCompDirective) {
	t.Helper()
	_, out, _ := run(t, nil, slices.Concat([]string{cobra.ShellCompNoDescRequestCmd}, args, []string{""})...)
	words = strings.Fields(out)
	if _, err := fmt.Sscanf(words[len(words)-1], ":%d", &directive); err != nil {
		t.Fatalf("%q: %v in %q", args, err, out)
	}
	return words[:len(words)-1], directive
}

//test:norace
func TestFlagsCompleteTheirChoicesAndOnlyPathsCompleteFiles(t *testing.T) {
	listsChoices := regexp.MustCompile(`(^|: )[a-z-]+(, [a-z-]+)*,? or [a-z-]+( \(|$| to | for )`)
	seen := map[string]bool{}
	eachCommand(newRoot(env{}), func(c *cobra.Command, path []string) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.NoOptDefVal != "" || seen[f.Name+f.Usage] {
				return
			}
			seen[f.Name+f.Usage] = true
			words, directive := complete(t, append(path, "--"+f.Name)...)
			name := c.CommandPath() + " --" + f.Name
			isPath := strings.Contains(fmt.Sprint(f.Value.Set(" ")), "invalid path")
			if offersFiles := directive != cobra.ShellCompDirectiveNoFileComp; offersFiles != isPath {
				t.Errorf("%s: is a path: %t; completes files: %t; its help should say `file` or `folder` exactly if it is one", name, isPath, offersFiles)
			}
			if listsChoices.MatchString(f.Usage) && len(words) < 2 {
				t.Errorf("%s: offers %q for %q", name, words, f.Usage)
			}
			for _, word := range words {
				if err := f.Value.Set(word); err != nil && !strings.Contains(err.Error(), "one level") {
					t.Errorf("%s: offers %s, but: %v", name, word, err)
				}
			}
		})
	})
	for line, want := range map[string]string{
		"admin user add a --access": "[read read-write] 4",
		"rdma-bench --op":           "[put get] 4",
		"rdma-bench --via":          "[http rdma both] 4",
		"admin info --dir":          "[] 16",
		"admin user show":           "[] 4",
		"admin backup verify":       "[] 0",
		"server":                    "[] 0",
	} {
		words, directive := complete(t, strings.Fields(line)...)
		if got := fmt.Sprint(words, " ", directive); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}
