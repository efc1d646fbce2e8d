package fabric

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// WritePrometheus writes a report in the text format, for a textfile collector: one series for each check of each
// subject, 1 for its verdict, and the whole verdict as exit status.
func (r *Report) WritePrometheus(w io.Writer) error {
	var b strings.Builder
	b.WriteString("# HELP objstore_pfc_check_status Exit status of the last run: 0 PASS, 1 WARN, 2 FAIL, 3 INCONCLUSIVE, 4 UNKNOWN.\n" +
		"# TYPE objstore_pfc_check_status gauge\n")
	fmt.Fprintf(&b, "objstore_pfc_check_status %d\n", r.Exit)
	b.WriteString("# HELP objstore_pfc_check_taken_seconds When the last run was, in seconds since 1970.\n# TYPE objstore_pfc_check_taken_seconds gauge\n")
	fmt.Fprintf(&b, "objstore_pfc_check_taken_seconds %d\n", r.Taken.Unix())
	b.WriteString("# HELP objstore_pfc_check_result Always 1, with one series for each finding; its verdict is a label.\n# TYPE objstore_pfc_check_result gauge\n")
	var lines []string
	for _, x := range r.Results {
		lines = append(lines, fmt.Sprintf("objstore_pfc_check_result{check=%s,layer=%s,host=%s,subject=%s,verdict=%s,accepted=\"%t\"} 1\n",
			label(x.Check), label(x.Layer), label(x.Host), label(x.Subject), label(x.Verdict.String()), x.Accepted))
	}
	slices.Sort(lines)
	b.WriteString(strings.Join(slices.Compact(lines), ""))
	_, err := io.WriteString(w, b.String())
	return err
}

// label quotes a label's value as the text format wants it.
func label(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(strings.ToValidUTF8(s, "?")) + `"`
}
