package envfile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"objstore/internal/base/cli/shellword"
)

const byteOrderMark = "\ufeff"

var (
	// serviceNames are the variables that the units and the playbook use besides the OBJ_ settings.
	serviceNames = []string{"OBJSTORE_DIRS", "OBJSTORE_FLAGS", "OBJSTORE_BACKUP_FLAGS", "OBJSTORE_ADMIN_ENDPOINT",
		"OBJSTORE_ENV_FILE", "OBJSTORE_REVISION"}
	swallowedAssignment = regexp.MustCompile(`\n[ \t#]*OBJ\w*=`)
	// literalValue is a value in single quotes, in double quotes with escapes as the playbooks write it, or without special characters.
	literalValue     = regexp.MustCompile(`^('[^']*'|"([^"$\x60\\]|\\["$\x60\\])*"|[^'"$\x60\\ \t]*)$`)
	continuedComment = regexp.MustCompile(`^[^\r\n]*\\\r?\n[ \t]*[^#;\s]`)
)

// Mistakes describes each line that would not have the effect that its writer expects.
//
// systemd skips a line that it does not understand, such as "export OBJ_NODE_KEY_FILE=…", and the node then
// runs without that setting. The descriptions quote no value, because it may be a secret.
func (f *File) Mistakes() []string { return f.mistakes }

// CheckLiteral refuses a value that a shell would expand, or otherwise read differently than systemd. It is no mistake in
// general, because a node may have run with that value for years.
func (f *File) CheckLiteral(name string) error {
	raw := f.raw[name]
	if !literalValue.MatchString(raw) || (shellword.HasReference(f.values[name]) && !strings.HasPrefix(raw, "'")) {
		return fmt.Errorf("line %d: %s has shell syntax, such as $ or a comment, and systemd does not expand it; "+
			"write the value itself, and put it in single quotes if it has such characters", f.lines[name], name)
	}
	return nil
}

func (f *File) report(line int, format string, args ...any) {
	f.mistakes = append(f.mistakes, fmt.Sprintf("line %d: ", line)+fmt.Sprintf(format, args...))
}

// checkSkipped looks at a line that assigns nothing. text starts with that line.
func (f *File) checkSkipped(line int, text string) {
	switch {
	case strings.HasPrefix(text, byteOrderMark+"#"), strings.HasPrefix(text, byteOrderMark+"\n"), strings.HasPrefix(text, byteOrderMark+"\r"):
	case strings.HasPrefix(text, "#"), strings.HasPrefix(text, ";"):
		if continuedComment.MatchString(text) {
			f.report(line+1, "systemd before version 254 ignores it, because the comment above it ends with a backslash; remove the backslash")
		}
	case strings.HasPrefix(text, byteOrderMark):
		f.report(line, "systemd ignores it, because it starts with a byte order mark; save the file as UTF-8 without one")
	case strings.HasPrefix(text, "export ") || strings.HasPrefix(text, "export\t"):
		f.report(line, `systemd ignores it; remove "export"`)
	default:
		f.report(line, "systemd ignores it; write NAME=VALUE on one line, or start a comment with #")
	}
}

// checkAssignment looks at an assignment before it takes effect. raw is the value as it stands in the file.
func (f *File) checkAssignment(line int, name, value, raw string) {
	upper := strings.ToUpper(name)
	switch {
	case name != upper && (strings.HasPrefix(upper, "OBJ_") || strings.HasPrefix(upper, "OBJSTORE_")):
		f.report(line, "nothing reads %s; write %s", name, upper)
	case strings.HasPrefix(name, "OBJSTORE_") && !slices.Contains(serviceNames, name):
		f.report(line, "nothing reads %s; use OBJSTORE_DIRS, OBJSTORE_FLAGS, OBJSTORE_BACKUP_FLAGS, or a setting that starts with OBJ_", name)
	case swallowedAssignment.MatchString(raw):
		f.report(line, "the value of %s runs on over the following lines; close its quotes, or remove the backslash at its end", name)
	case !utf8.ValidString(value):
		f.report(line, "systemd refuses the value of %s; save the file as UTF-8", name)
	case f.values[name] != "" && f.values[name] != value: // the packaged file has empty lines to fill in
		f.report(f.lines[name], "it has no effect, because line %d sets %s again; keep one of the two", line, name)
	}
}
