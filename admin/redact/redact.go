// Package redact removes from a cluster's status the errors that can name an object. The admin API
// uses it for callers who may not see those names, and diagnose for its archive.
package redact

import (
	"slices"
	"strings"
	"syscall"

	"objstore/admin"
)

// Hidden takes the place of a removed text.
const Hidden = "**redacted**"

// Causes removes the causes of the findings for which hide is true.
func Causes(info *admin.Info, hide func(admin.Finding) bool) {
	for i, f := range info.Health.All() {
		if len(f.Causes) > 0 && hide(f) {
			info.Warnings = slices.DeleteFunc(info.Warnings, func(w string) bool { return slices.Contains(f.Causes, w) })
			(*info.Health.Findings)[i].Causes = nil
		}
	}
}

// Faults cuts the details from errors of drives and replicas, which can quote the key of a row, and so an object's name.
// It does so only if hide is true, and calls that only if there are details.
func Faults(info *admin.Info, hide func() bool) {
	var faults []string
	texts := []*string{&info.Health.Summary, &info.Health.NextAction}
	for _, f := range info.Health.All() { // Only their causes quote errors.
		for i := range f.Causes {
			texts = append(texts, &f.Causes[i])
		}
	}
	for i := range info.StoppedReplicas {
		faults, texts = append(faults, info.StoppedReplicas[i].Reason), append(texts, &info.StoppedReplicas[i].Reason)
	}
	for i := range info.Groups {
		faults, texts = append(faults, info.Groups[i].Stopped), append(texts, &info.Groups[i].Stopped)
	}
	for i := range info.Drives {
		d := &info.Drives[i]
		faults, texts = append(faults, d.MetadataFault, d.Cause), append(texts, &d.MetadataFault, &d.Cause)
	}
	for i := range info.Warnings {
		texts = append(texts, &info.Warnings[i])
		head, fault, _ := strings.Cut(info.Warnings[i], ": ")
		if len(info.StoppedReplicas) == 0 && strings.Contains(head, "stopped its replica") { // not even an unsupported node may leak a key
			faults = append(faults, fault)
		}
	}
	faults = slices.DeleteFunc(faults, func(fault string) bool { return withoutDetails(fault) == fault })
	if len(faults) == 0 || !hide() {
		return
	}
	slices.SortFunc(faults, func(a, b string) int { return len(b) - len(a) }) // one may be the start of another
	for _, fault := range faults {
		short := withoutDetails(fault)
		for _, text := range texts {
			*text = strings.ReplaceAll(*text, fault, short)
		}
	}
}

// withoutDetails keeps an error's first clause, and the system call's error if it ends with one.
func withoutDetails(fault string) string {
	cut := strings.IndexAny(fault, `:"'`)
	if cut < 0 {
		return fault
	}
	short := strings.TrimSpace(fault[:cut]) + ": " + Hidden
	for errno := syscall.EPERM; errno <= syscall.ENOTRECOVERABLE; errno++ {
		if tail := ": " + errno.Error(); fault[cut:] == tail {
			return fault
		} else if strings.HasSuffix(fault, tail) {
			return short + tail
		}
	}
	return short
}
