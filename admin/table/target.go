package table

import (
	"io"
	"strings"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
)

// TargetList prints the list for people.
func TargetList(w io.Writer, l admin.TargetList) error {
	return writeRows(w, "TARGET\tARN\tURL\tUSERS\tSETTINGS", l, func(t admin.Target) []string {
		return []string{t.Name, t.ARN, terminal.Line(t.URL), listText(t.Users), listText(targetSettings(&t))}
	})
}

func targetSettings(t *admin.Target) (list []string) {
	add := func(set bool, text string) {
		if set {
			list = append(list, terminal.Line(strings.TrimSpace(text)))
		}
	}
	add(t.Subject != "", "subject "+t.Subject)
	add(t.Region != "", "region "+t.Region)
	add(t.BytesPerSecond > 0, "rate "+parse.FormatSize(t.BytesPerSecond)+"/s")
	add(t.Auth != "none", strings.ReplaceAll(t.Auth, "_", " ")+" "+t.AccessKey)
	add(t.CASHA256 != "", "own CA")
	return list
}
