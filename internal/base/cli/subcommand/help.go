package subcommand

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

// HelpWidth is the most columns that a line of help takes, unless it has a longer word.
const HelpWidth = 120

var (
	// label matches what stands before the text of a table row or a list item: a flag, a term, a status or a number.
	label = regexp.MustCompile(`^ +(\S+( \S+)*  +|\d+\. |- )`)
	// commandLine matches a command that the reader may paste into a shell.
	commandLine = regexp.MustCompile(`^ +(objstore|pfc-check) `)
)

// WrapHelp makes c and its subcommands print their help within HelpWidth.
func WrapHelp(c *cobra.Command) {
	unwrapped := c.HelpFunc()
	c.SetHelpFunc(func(c *cobra.Command, args []string) {
		out := c.OutOrStdout()
		var text strings.Builder
		c.SetOut(&text)
		unwrapped(c, args)
		c.SetOut(out)
		fmt.Fprint(out, wrap(text.String(), HelpWidth))
	})
}

// wrap breaks long lines between words. The rest of a line goes below the start of its text, and joins the next line if that
// continues the same text. A command continues after a backslash.
func wrap(text string, width int) string {
	lines := strings.Split(text, "\n")
	var out []string
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		start := max(len(label.FindString(line)), indentOf(line))
		hanging, mark := start, ""
		if commandLine.MatchString(line) && !label.MatchString(line) {
			hanging, mark = start+4, ` \`
		}
		for utf8.RuneCountInString(line) > width {
			at := breakPoint(line, max(start, indentOf(line)), width-len(mark))
			if at < 0 {
				break
			}
			if flag := strings.LastIndex(line[:min(at+3, len(line))], " --"); mark != "" && flag > max(start, indentOf(line)) {
				at = flag // its value stays with it
			}
			out = append(out, strings.TrimRight(line[:at], " ")+mark)
			line = strings.Repeat(" ", hanging) + strings.TrimLeft(line[at:], " ")
			if mark == "" && i+1 < len(lines) && continues(lines[i+1], hanging) {
				i++
				line += " " + lines[i][hanging:]
			}
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n")
}

// breakPoint returns the last space after start that leaves at most width columns before it, or else the first, or -1.
func breakPoint(line string, start, width int) int {
	at, column := -1, 0
	for i, r := range line {
		if r == ' ' && i > start && (column <= width || at < 0) {
			at = i
		}
		column++
	}
	return at
}

func continues(line string, indent int) bool {
	return len(line) > indent && indentOf(line) == indent && !label.MatchString(line) && !commandLine.MatchString(line)
}

func indentOf(line string) int { return len(line) - len(strings.TrimLeft(line, " ")) }
