package diagnose

import (
	"slices"
	"strings"
	"syscall"

	"objstore/admin"
	"objstore/internal/config"
)

const hidden = "**redacted**"

// setting is one entry of settings.json.
type setting struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	Default string `json:"default"`
	Derived bool   `json:"derived,omitempty"` // from the machine's memory, cores or links
}

// redactSettings hides every value that is not known to be harmless, also of settings that only a newer node has.
func redactSettings(rows []config.Row) []setting {
	var list []setting
	for _, r := range rows {
		if r.Value != r.Default && !harmless(r) {
			r.Value = hidden
		}
		list = append(list, setting{r.Name, r.Value, r.Default, r.Derived})
	}
	return list
}

func harmless(r config.Row) bool {
	switch r.Kind {
	case "switch", "choice", "number", "size", "duration":
		return true
	case "text":
		return slices.Contains([]string{"OBJ_AUDIT_LOG", "OBJ_S3_REGION", "OBJ_S3_DOMAIN", "OBJ_RACK", "OBJ_RDMA_DEVICES", "OBJ_RDMA_TRAFFIC_CLASS",
			"OBJ_S3_RDMA_DEVICES", "OBJ_S3_RDMA_NETWORKS", "OBJ_TRUSTED_PROXIES"}, r.Name)
	}
	return false
}

// ownMetrics keeps the lines of objstore's own metrics. An endpoint that was given by mistake may be any other service.
func ownMetrics(text string) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimPrefix(strings.TrimPrefix(line, "# HELP "), "# TYPE "), "objstore_") {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// redactInfo cuts the details from errors of drives and replicas, which can quote the key of a row, and so an object's name.
func redactInfo(info admin.Info) *admin.Info {
	info.Health = info.Assess()
	var faults []string
	texts := []*string{&info.Health.Summary, &info.Health.NextAction}
	if info.Health.Findings != nil {
		for n, f := range *info.Health.Findings { // only their causes quote errors
			if f.Kind == admin.KindRevealedKeys || f.AboutBacklog() { // these name users, or quote a target
				info.Warnings = slices.DeleteFunc(info.Warnings, func(w string) bool { return slices.Contains(f.Causes, w) })
				(*info.Health.Findings)[n].Causes = nil
			}
			for i := range f.Causes {
				texts = append(texts, &f.Causes[i])
			}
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
	slices.SortFunc(faults, func(a, b string) int { return len(b) - len(a) }) // one may be the start of another
	for _, fault := range faults {
		if short := withoutDetails(fault); short != fault {
			for _, text := range texts {
				*text = strings.ReplaceAll(*text, fault, short)
			}
		}
	}
	return &info
}

// withoutDetails keeps an error's first clause, and the system call's error if it ends with one.
func withoutDetails(fault string) string {
	cut := strings.IndexAny(fault, `:"'`)
	if cut < 0 {
		return fault
	}
	short := strings.TrimSpace(fault[:cut]) + ": " + hidden
	for errno := syscall.EPERM; errno <= syscall.ENOTRECOVERABLE; errno++ {
		if tail := ": " + errno.Error(); fault[cut:] == tail {
			return fault
		} else if strings.HasSuffix(fault, tail) {
			return short + tail
		}
	}
	return short
}
