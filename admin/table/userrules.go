package table

import (
	"fmt"
	"io"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
)

// UserRules prints a user's rules for people, or nothing if it is known to have none. stopped
// says that the user is disabled or removed.
func UserRules(w io.Writer, rules *admin.UserRules, stopped bool) error {
	if rules == nil {
		return nil
	}
	var lines []string
	if len(rules.List) > 0 {
		lines = append(lines, "", rules.Heading(stopped))
		for _, r := range rules.List {
			lines = append(lines, "  "+terminal.Line(r.String()))
		}
	}
	if stopped && rules.TakeOver != "" {
		lines = append(lines, rules.TakeOver)
		for _, command := range rules.Commands {
			lines = append(lines, "  "+command)
		}
	}
	if caveat := rules.Caveat(); caveat != "" {
		lines = append(lines, "", caveat)
	}
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}
