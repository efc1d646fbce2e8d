package fabric

import (
	"fmt"
	"slices"
	"strings"
)

// Name identifies a finding for --accept: CHECK@HOST or CHECK@HOST/SUBJECT. It is safe as one word in a shell.
func (r Result) Name() string {
	name := r.Check + "@" + r.Host
	if r.Subject != "" {
		name += "/" + r.Subject
	}
	return shellWord(name)
}

func shellWord(s string) string {
	return strings.Map(func(r rune) rune {
		if ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || strings.ContainsRune(".:@+-/", r) {
			return r
		}
		return '_'
	}, s)
}

// ParseAccept validates one value of --accept, the name of a check or of a finding, and returns its canonical form.
func ParseAccept(value string) (string, error) {
	check, place, named := strings.Cut(strings.TrimSpace(value), "@")
	check = strings.ToLower(check)
	if _, err := Find(check); err != nil || !named {
		return check, err
	}
	if place == "" {
		return "", fmt.Errorf("invalid value %q: use CHECK, or a finding's name from the report, CHECK@HOST[/SUBJECT]", value)
	}
	return shellWord(check + "@" + place), nil
}

// accepts reports whether a finding is left out of the verdict. A check's name never covers a FAIL: accepting an UNKNOWN
// today must not hide a fault that appears later or on another port.
func (r *Report) accepts(x Result) bool {
	return x.Verdict != Pass && (slices.Contains(r.Accepted, x.Name()) || (x.Verdict != Fail && slices.Contains(r.Accepted, x.Check)))
}

// AcceptErrors explains each accepted name that missed its aim: a finding that is not in the report, or a check that FAILs.
func (r *Report) AcceptErrors() []error {
	var errs []error
	for _, name := range r.Accepted {
		if slices.ContainsFunc(r.Results, func(x Result) bool { return x.Name() == name }) {
			continue
		}
		check, _, named := strings.Cut(name, "@")
		var open []string
		for _, x := range r.Results {
			if x.Check == check && x.Verdict != Pass && !x.Accepted && len(open) < maxNamed {
				open = append(open, x.Name())
			}
		}
		switch {
		case named && len(open) > 0:
			errs = append(errs, fmt.Errorf("no finding is called %s; did you mean %s?", name, strings.Join(open, " or ")))
		case named:
			errs = append(errs, fmt.Errorf("no finding is called %s, and %s has nothing left to accept", name, check))
		case len(open) > 0:
			errs = append(errs, fmt.Errorf("%s does not cover a FAIL; name the finding: %s", name, strings.Join(open, ",")))
		}
	}
	return errs
}

// similarCheck returns the check whose name shares the longest prefix and suffix with id, or "" if none is close.
func similarCheck(id string) string {
	best, most := "", len(id)/2
	for _, c := range Checks() {
		limit := min(len(id), len(c.ID))
		prefix := 0
		suffix := 0
		for prefix < limit && id[prefix] == c.ID[prefix] {
			prefix++
		}
		for prefix+suffix < limit && id[len(id)-1-suffix] == c.ID[len(c.ID)-1-suffix] {
			suffix++
		}
		if prefix+suffix > most {
			best, most = c.ID, prefix+suffix
		}
	}
	return best
}
