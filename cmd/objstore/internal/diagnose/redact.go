package diagnose

import (
	"slices"
	"strings"

	"objstore/admin"
	"objstore/admin/redact"
	"objstore/internal/config"
)

const hidden = redact.Hidden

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

// redactInfo removes the errors that can name a user or an object.
func redactInfo(info admin.Info) *admin.Info {
	info.Health = info.Assess()
	redact.Causes(&info, func(f admin.Finding) bool { return f.Kind == admin.KindRevealedKeys || f.AboutBacklog() })
	redact.Faults(&info, func() bool { return true })
	return &info
}
