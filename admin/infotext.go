package admin

import "strings"

// Tolerance says in one clause which requests work with nodes or drives down, starting from a
// healthy cluster. It returns "" if Survives promises nothing, as for a profile without parity.
func (i *Info) Tolerance() string {
	for _, line := range i.Survives {
		if overall, ok := strings.CutPrefix(line, "Overall, from a healthy state: "); ok {
			first, _, _ := strings.Cut(overall, ". ")
			return strings.TrimSuffix(first, ".")
		}
	}
	return ""
}
