package hwcheck

import (
	"errors"
	"fmt"
	"strings"
)

// Verdict is the result of one row.
type Verdict string

// The verdicts.
const (
	Pass    Verdict = "PASS"
	Fail    Verdict = "FAIL"    // a mismatch
	Unknown Verdict = "UNKNOWN" // the row could not run
	Info    Verdict = "INFO"    // a measurement
	Skip    Verdict = "SKIP"    // the row does not apply to this host or port
)

// Row is one assumption or measurement.
type Row struct {
	Name      string  `json:"name"`
	Port      string  `json:"port,omitempty"`
	Transport string  `json:"transport,omitempty"` // DC or RC
	Verdict   Verdict `json:"verdict"`
	Expected  string  `json:"expected,omitempty"` // empty if the row only measures
	Saw       string  `json:"saw"`
}

// Report is the result of a check.
type Report struct {
	Endpoint string `json:"endpoint,omitempty"`
	Emulated bool   `json:"emulated"` // a port is Soft-RoCE or the emulated device
	Rows     []Row  `json:"rows"`
}

// mismatchError is an observation that contradicts a row's expectation.
type mismatchError struct{ error }

func mismatchf(format string, args ...any) error { return mismatchError{fmt.Errorf(format, args...)} }

// skipError says why a row does not apply.
type skipError struct{ error }

func skipf(format string, args ...any) error { return skipError{fmt.Errorf(format, args...)} }

// ended returns the row with its result. Any error but a mismatch or a skip makes it Unknown.
func (r Row) ended(saw string, err error) Row {
	r.Saw = saw
	if err != nil {
		r.Saw = err.Error()
	}
	switch {
	case errors.As(err, new(mismatchError)):
		r.Verdict = Fail
	case errors.As(err, new(skipError)):
		r.Verdict = Skip
	case err != nil:
		r.Verdict = Unknown
	case r.Expected == "":
		r.Verdict = Info
	default:
		r.Verdict = Pass
	}
	return r
}

// Title names the row, its port and its transport.
func (r Row) Title() string {
	if r.Port == "" {
		return r.Name
	}
	return fmt.Sprintf("%s (%s)", r.Name, strings.TrimSpace(r.Port+" "+r.Transport))
}

// Count returns the number of rows with a verdict.
func (r *Report) Count(v Verdict) (n int) {
	for _, row := range r.Rows {
		if row.Verdict == v {
			n++
		}
	}
	return n
}

// Totals counts the verdicts in one line.
func (r *Report) Totals() string {
	return fmt.Sprintf("%d passed, %d failed, %d could not run, %d measured, %d skipped",
		r.Count(Pass), r.Count(Fail), r.Count(Unknown), r.Count(Info), r.Count(Skip))
}

// Text returns all rows for a reader.
func (r *Report) Text() string {
	var s strings.Builder
	for _, row := range r.Rows {
		fmt.Fprintf(&s, "%-8s %s\n", row.Verdict, row.Title())
		if row.Expected != "" && row.Verdict != Skip {
			fmt.Fprintf(&s, "         expected: %s\n", row.Expected)
		}
		fmt.Fprintf(&s, "         saw:      %s\n", row.Saw)
	}
	fmt.Fprintf(&s, "\nRDMA check: %s\n", r.Totals())
	if r.Emulated {
		s.WriteString("EMULATED RDMA: these results and rates say nothing about hardware.\n")
	}
	return s.String()
}
