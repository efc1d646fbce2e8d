package fabric

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"objstore/internal/base/plural"
	"objstore/internal/oerr"
)

const (
	keptName    = "pfc-check.json"
	keptMode    = 0o644
	maxKept     = 64 << 20            // bytes
	keptOldAge  = 90 * 24 * time.Hour // after which a result says little about today
	keptAhead   = time.Hour           // that the clock of the host that checked may be ahead of this one's
	maxDrifts   = 5                   // differences that a banner names
	maxBannered = 3                   // failures that a banner names
)

// Keep writes a report into a folder as its last result, whole or not at all.
func Keep(dir string, r *Report) error {
	const op = "fabric.Keep"
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return oerr.E(op, oerr.Internal, err)
	}
	err = ReplaceFile(filepath.Join(dir, keptName), func(w io.Writer) error {
		_, err := w.Write(append(b, '\n'))
		return err
	})
	if err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	return nil
}

// ReplaceFile writes a file that everybody may read, whole or not at all: others may read it at any time. What is there
// and no regular file (a device, a pipe, a link) is left alone, with an error.
func ReplaceFile(name string, write func(io.Writer) error) error {
	st, err := os.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case !st.Mode().IsRegular():
		return oerr.Errorf("fabric.ReplaceFile", oerr.InvalidArgument, "%s is not a regular file (%s): name a file that may be overwritten", name, st.Mode())
	}
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*")
	if err != nil {
		return err
	}
	err = errors.Join(write(f), f.Chmod(keptMode), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// Kept is the last result of a folder, and whether this host is still what was checked.
type Kept struct {
	Found  bool
	Report *Report       // nil without a result
	Age    time.Duration // below 0: this host's clock, or that of the host that checked, is wrong
	Drift  []string      // parts of the configuration that differ from what was checked, sorted
}

// LastResult reads the result that pfc-check --state DIR kept, and compares the configuration that it judged with that of
// this machine. No result is Found false and no error. A result that cannot be read is an error of the kind Corrupt or
// Unavailable: it is neither a pass nor absent.
func LastResult(ctx context.Context, dir string) (Kept, error) {
	return Live().LastResult(ctx, dir)
}

// LastResult is the same for a machine that is described otherwise.
func (s System) LastResult(ctx context.Context, dir string) (Kept, error) {
	const op = "fabric.LastResult"
	name := filepath.Join(dir, keptName)
	st, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Kept{}, nil
	case err != nil:
		return Kept{}, oerr.E(op, oerr.Unavailable, err)
	case !st.Mode().IsRegular():
		return Kept{}, oerr.Errorf(op, oerr.Corrupt, "%s is not a regular file (%s)", name, st.Mode())
	case st.Size() > maxKept:
		return Kept{}, oerr.Errorf(op, oerr.Corrupt, "%s has %d bytes, expected at most %d", name, st.Size(), maxKept)
	}
	b, err := os.ReadFile(name)
	if err != nil {
		return Kept{}, oerr.E(op, oerr.Unavailable, err)
	}
	r, err := ParseReport(b)
	if err != nil {
		return Kept{}, oerr.Errorf(op, oerr.Corrupt, "%s: %w: run pfc-check again", name, err)
	}
	k := Kept{Found: true, Report: r, Age: s.Now().Sub(r.Taken)}
	s.LLDP = nil
	h := s.readDevices(ctx, maxGIDs)
	k.Drift = drift(r.Facts, h.own(), h.Facts())
	return k, nil
}

// ParseReport decodes a report and refuses what another version wrote. Whoever wrote it, its verdict is no better than what
// follows from its findings, and its texts are harmless and bounded afterwards.
func ParseReport(b []byte) (*Report, error) {
	var r Report
	if err := json.Unmarshal(b, &r); err != nil {
		return nil, notJSON(err)
	}
	if r.Schema != SchemaVersion {
		return nil, fmt.Errorf("read schema %d, expected %d", r.Schema, SchemaVersion)
	}
	if r.Verdict < Pass || r.Verdict > Fail || r.Taken.IsZero() {
		return nil, fmt.Errorf("read a report without verdict or date")
	}
	for i := range r.Results {
		x := &r.Results[i]
		x.printable()
		if x.Verdict < Pass || x.Verdict > Fail {
			return nil, fmt.Errorf("read a finding of %s without verdict", x.Check)
		}
		x.Accepted = r.accepts(*x)
	}
	r.Verdict = max(r.Verdict, r.worst())
	r.Exit = r.Verdict.ExitStatus()
	r.Mode, r.Facts = printable(r.Mode, maxName), printableFacts(r.Facts)
	for i := range r.Hosts {
		r.Hosts[i] = printable(r.Hosts[i], maxName)
	}
	return &r, nil
}

// notJSON says what is wrong with JSON without the names of this program's types.
func notJSON(err error) error {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		return fmt.Errorf("invalid or truncated JSON at byte %d", syntax.Offset)
	case errors.As(err, &kind):
		return fmt.Errorf("read %s as %q, which has another type in this version", kind.Value, kind.Field)
	}
	return err
}

// drift names what differs between the facts of a report and those of this host now. A host that the report does not
// know was never checked.
func drift(was map[string]string, host string, now map[string]string) []string {
	var out []string
	known := false
	for k, old := range was {
		name, ok := strings.CutPrefix(k, host+" ")
		if !ok {
			continue
		}
		known = true
		switch v, there := now[name]; {
		case !there:
			out = append(out, fmt.Sprintf("%s was %s, is now absent", word(name), quoted(old)))
		case v != old:
			out = append(out, fmt.Sprintf("%s was %s, is %s", word(name), quoted(old), quoted(v)))
		}
	}
	for name, v := range now {
		if _, ok := was[host+" "+name]; !ok && known {
			out = append(out, fmt.Sprintf("%s is %s, was absent", word(name), quoted(v)))
		}
	}
	if !known {
		return []string{"host " + host + " was not checked"}
	}
	slices.Sort(out)
	return out
}

// word and quoted are values in a line that has several.
func word(s string) string   { return printable(s, maxWord) }
func quoted(s string) string { return fmt.Sprintf("%q", word(s)) }

// Start says what a server that is told to use RDMA does about the kept result: refuse with an error, or go on with
// warnings for its banner. override is the operator's answer by name to a FAIL.
func (k Kept) Start(override bool) (warnings []string, err error) {
	if !k.Found {
		return []string{"the fabric was never checked: run objstore pfc-check host --state /var/lib/objstore, then pfc-check cluster, before relying on RDMA"}, nil
	}
	date := k.Report.Taken.UTC().Format("2006-01-02 15:04 UTC")
	switch k.Report.Verdict {
	case Fail:
		text := fmt.Sprintf("pfc-check of %s says FAIL: %s", date, cmp.Or(k.failures(false), "the report has no findings"))
		if !override {
			return nil, oerr.Errorf("fabric.Start", oerr.InvalidArgument, "%s; fix it and run pfc-check again, using --accept for any finding that does not apply", text)
		}
		warnings = append(warnings, text+"; overridden")
	case Inconclusive, Unknown:
		warnings = append(warnings, fmt.Sprintf("pfc-check of %s says %s: the fabric is not proven lossless", date, k.Report.Verdict))
	}
	if accepted := k.failures(true); accepted != "" {
		warnings = append(warnings, fmt.Sprintf("pfc-check of %s has an accepted FAIL: %s", date, accepted))
	}
	if ports := k.Report.classlessPorts(); len(ports) > 0 {
		list := plural.First(ports, maxBannered)
		warnings = append(warnings, fmt.Sprintf("pfc-check of %s found no lossless class on %s: configure PFC there, "+
			"or name only the storage ports in OBJ_RDMA_DEVICES, and run it again", date, list))
	}
	if len(k.Drift) > 0 {
		list := k.Drift[:min(len(k.Drift), maxDrifts)]
		text := "the fabric's configuration changed since pfc-check of " + date + ": " + strings.Join(list, "; ")
		if n := len(k.Drift) - len(list); n > 0 {
			text += fmt.Sprintf("; and %d more", n)
		}
		warnings = append(warnings, text+"; run it again")
	}
	if k.Age < -keptAhead {
		warnings = append(warnings, fmt.Sprintf("the pfc-check result is dated %s, which is ahead of this host's clock, so its age is unknown; set the clocks and run it again", date))
	}
	if k.Age > keptOldAge {
		warnings = append(warnings, fmt.Sprintf("pfc-check last ran on %s, %d days ago; run it again", date, int(k.Age.Hours()/24)))
	}
	return warnings, nil
}

// failures names the accepted FAILs, or the others, in a line.
func (k Kept) failures(accepted bool) string {
	var words []string
	n := 0
	for _, x := range k.Report.Results {
		if x.Verdict != Fail || x.Accepted != accepted {
			continue
		}
		if n++; n <= maxBannered {
			words = append(words, fmt.Sprintf("%s on %s (%s)", word(x.Check), word(strings.TrimSpace(x.Host+" "+x.Subject)), word(x.Read)))
		}
	}
	if n > maxBannered {
		words = append(words, fmt.Sprintf("and %d more", n-maxBannered))
	}
	return strings.Join(words, "; ")
}
