package table

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
)

func writeUnreadable(w io.Writer, r *admin.LostReport) {
	if len(r.Unreadable) == 0 {
		return
	}
	if len(r.Objects) > 0 {
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "These objects cannot be read until drives return. Abandoning the shards on those drives would destroy them.")
	fmt.Fprintln(w, "BUCKET\tKEY\tSIZE\tPARTS\tNEEDS DRIVES\tVERSION ID")
	for _, o := range r.Unreadable {
		drives := strings.ReplaceAll(strings.Trim(fmt.Sprint(o.Drives), "[]"), " ", ",")
		if o.Needed < len(o.Drives) {
			drives = fmt.Sprintf("any %d of %s", o.Needed, drives)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", o.Bucket, terminal.Quote(o.Key), sizeCell(o.UploadID, o.Size),
			partRanges(o.Parts), drives, cmp.Or(describeVersion(o.VersionInfo), "-"))
	}
}
