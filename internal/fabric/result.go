package fabric

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// SchemaVersion is the version of Report as JSON (docs/formats/pfc-check.schema.json).
const SchemaVersion = 1

// Result is one check of one thing.
type Result struct {
	Check    string  `json:"check"`
	Layer    string  `json:"layer"` // L0 to L7
	Host     string  `json:"host"`
	Subject  string  `json:"subject"` // a device, port or interface; empty is the host
	Verdict  Verdict `json:"verdict"`
	Accepted bool    `json:"accepted,omitempty"` // the operator said that this does not count
	Read     string  `json:"read"`
	Expected string  `json:"expected"`
	Meaning  string  `json:"meaning,omitempty"` // of what is not PASS
	Fix      string  `json:"fix,omitempty"`     // command or instruction
}

// Report is the outcome of a run.
type Report struct {
	Schema   int               `json:"schema"`
	Verdict  Verdict           `json:"verdict"`
	Exit     int               `json:"exit_status"`
	Taken    time.Time         `json:"taken"`
	Mode     string            `json:"mode"` // host, cluster or active
	Hosts    []string          `json:"hosts"`
	Accepted []string          `json:"accepted"` // checks and findings whose outcome does not count, as given
	Results  []Result          `json:"results"`  // worst first
	Skipped  []SkippedOn       `json:"skipped"`
	Facts    map[string]string `json:"facts"` // the configuration that was judged: what a later run is compared with
}

// SkippedOn is what one host could not read without root.
type SkippedOn struct {
	Host string `json:"host"`
	Skipped
}

// Options say what is expected where hosts differ by choice.
type Options struct {
	Priority int      // the only lossless priority that passes; 0 is any but 0
	DSCP     int      // the only DSCP that passes; -1 is any
	Pool     int64    // bytes of registered memory for each rail; 0 is the size in the host's settings
	Devices  []string // device[:port][@address] that objstore is to use, as in its settings; empty: every active port
	Accept   []string // checks and findings that do not count, from ParseAccept
}

// MaxPool is the largest registered memory of a rail that can be asked about, in bytes: 64 TiB, more than a machine has.
const MaxPool = 64 << 40

// DefaultPool is the registered memory that is assumed for each rail, in bytes, where nobody says.
const DefaultPool = 512 << 20

// DefaultOptions expect any consistent class.
func DefaultOptions() Options { return Options{DSCP: -1} }

// newReport puts results in order and finds the verdict: the worst that counts, and FAIL of nothing at all.
func newReport(mode string, taken time.Time, hosts []*Host, results []Result, opt Options) *Report {
	r := &Report{Schema: SchemaVersion, Mode: mode, Taken: taken, Accepted: slices.Clone(opt.Accept), Results: results,
		Hosts: []string{}, Skipped: []SkippedOn{}, Facts: map[string]string{}}
	if r.Accepted == nil {
		r.Accepted = []string{}
	}
	for _, h := range hosts {
		name := printable(h.Name, maxName)
		r.Hosts = append(r.Hosts, name)
		for _, s := range h.Skipped {
			r.Skipped = append(r.Skipped, SkippedOn{name, Skipped{printable(s.What, maxTold), printable(s.Why, maxTold)}})
		}
		for k, v := range h.Facts() {
			r.Facts[h.own()+" "+k] = v
		}
	}
	r.settle()
	return r
}

// settle makes texts harmless, marks what is accepted, sorts, and computes the verdict.
func (r *Report) settle() {
	for i := range r.Results {
		r.Results[i].printable()
		r.Results[i].Accepted = r.accepts(r.Results[i])
	}
	r.Verdict = r.worst()
	r.Exit = r.Verdict.ExitStatus()
	slices.SortStableFunc(r.Results, func(a, b Result) int {
		return cmp.Or(b.weight()-a.weight(), strings.Compare(a.Layer, b.Layer), strings.Compare(a.Check, b.Check),
			natural(a.Host, b.Host), natural(a.Subject, b.Subject))
	})
}

// worst is the verdict that follows from the findings: the worst that counts, and FAIL of nothing at all.
func (r *Report) worst() Verdict {
	v := Verdict(0)
	for _, x := range r.Results {
		if x.Accepted {
			v = max(v, Pass)
		} else {
			v = max(v, x.Verdict)
		}
	}
	if v == 0 {
		return Fail // nothing was checked
	}
	return v
}

func (r Result) weight() int {
	if r.Accepted {
		return int(Pass)
	}
	return int(r.Verdict)
}

// mean fills in what a finding means and what to do, where it is not a pass.
func (r *Result) mean(c Check) {
	if r.Verdict == Pass {
		return
	}
	r.Meaning, r.Fix = c.Why, c.Fix
	if r.Verdict == Warn {
		r.Meaning = cmp.Or(c.WhyWarn, c.Why)
	}
	if r.Verdict == Unknown {
		r.Meaning = "pfc-check cannot read this. If it is not as expected: " + c.Why
	}
}
