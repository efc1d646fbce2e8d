package main

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

var (
	// docCode matches a fenced block (language, contents) or an inline code span.
	docCode = regexp.MustCompile("(?s)```(\\w*)\n(.*?)```|`([^`]+)`")
	// docShellWord matches a shell operator, or a word with its quoted parts.
	docShellWord   = regexp.MustCompile(`\d?[<>]|[|&;()]|(?:"[^"]*"|'[^']*'|[^\s|&;()<>])+`)
	docPlaceholder = regexp.MustCompile(`^[A-Z_:/]+$|[$…]`)
	// docOtherProgram matches programs that take "objstore" as the name of a unit, user, module or file.
	docOtherProgram = regexp.MustCompile(`^(systemctl|journalctl|useradd|chown|id|install|cp|go|apidiff)$`)
)

// docCommand is an objstore command line in the documentation.
type docCommand struct {
	args []string
	// inline marks a mention in running text, which may omit the arguments or the last flag's value.
	inline bool
}

// docCommands returns the commands in a page's inline code and in its sh and ini blocks.
func docCommands(page string) []docCommand {
	var commands []docCommand
	for _, m := range docCode.FindAllStringSubmatch(page, -1) {
		code := strings.ReplaceAll(m[3], "\n", " ")
		if m[1] == "sh" || m[1] == "ini" {
			code = strings.ReplaceAll(m[2], "\\\n", " ")
		}
		for line := range strings.Lines(code) {
			for _, words := range splitShellLine(line) {
				for i, word := range words {
					if docOtherProgram.MatchString(word) {
						break
					}
					if word == "objstore" || strings.HasSuffix(word, "bin/objstore") {
						commands = append(commands, docCommand{words[i+1:], m[3] != ""})
						break
					}
				}
			}
		}
	}
	return commands
}

// splitShellLine splits a line at shell operators and returns the words of each part.
func splitShellLine(line string) [][]string {
	parts := [][]string{nil}
	for _, word := range docShellWord.FindAllString(line, -1) {
		switch {
		case word[0] == '#':
			return parts
		case strings.ContainsAny(word[len(word)-1:], "|&;()<>"):
			parts = append(parts, nil)
		default:
			parts[len(parts)-1] = append(parts[len(parts)-1], strings.Trim(word, `"'`))
		}
	}
	return parts
}

// check parses the subcommand, flags and arguments without running the command.
func (d docCommand) check() error {
	cmd, rest, err := newRoot(env{out: io.Discard, err: io.Discard}).Find(d.args)
	if err != nil {
		return err
	}
	cmd.InitDefaultHelpFlag()
	flags := cmd.Flags()
	err = flags.ParseAll(rest, func(f *pflag.Flag, value string) error {
		if docPlaceholder.MatchString(value) {
			return nil
		}
		return flags.Set(f.Name, value)
	})
	if _, noValue := errors.AsType[*pflag.ValueRequiredError](err); noValue && d.inline {
		err = nil
	}
	if err != nil || (flags.NArg() == 0 && (d.inline || flags.Changed("help"))) {
		return err
	}
	return cmd.ValidateArgs(flags.Args())
}

//test:norace
func TestDocumentedCommandsParse(t *testing.T) {
	root := os.DirFS("../..")
	pages := []string{"README.md", "CHANGELOG.md"}
	err := fs.WalkDir(root, "docs", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".md" {
			pages = append(pages, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	count := 0
	for _, name := range pages {
		page, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range docCommands(string(page)) {
			count++
			if err := c.check(); err != nil {
				t.Errorf("%s: objstore %s: %v", name, strings.Join(c.args, " "), err)
			}
		}
	}
	t.Logf("parsed %d commands in %d pages", count, len(pages))
	if count < 50 {
		t.Error("too few commands: the pages were not read")
	}
}

func TestDocumentedMistakesAreFound(t *testing.T) {
	for page, valid := range map[string]bool{
		"`objstore server --forsake`":                              true,
		"`objstore config --drives N`":                             true,
		"`systemctl show objstore -p X; objstore version`":         true,
		"```sh\nobjstore cluster token > token # objstore x\n```":  true,
		"`objstore admin\ninof`":                                   false,
		"`bin/objstore admin info --jsno | jq .`":                  false,
		"`objstore config --drives many`":                          false,
		"```sh\nobjstore admin drive fence\n```":                   false,
		"```sh\nobjstore admin info --dir\n```":                    false,
		"```sh\nA=b setpriv objstore server /d \\\n  --bogus\n```": false,
		"```ini\nExecStart=/usr/bin/objstore serve /d\n```":        false,
	} {
		commands := docCommands(page)
		if len(commands) != 1 {
			t.Errorf("%q: found %v, want one command", page, commands)
		} else if err := commands[0].check(); (err == nil) != valid {
			t.Errorf("%q: got error %v, want valid = %t", page, err, valid)
		}
	}
}
