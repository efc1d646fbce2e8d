package diagnose

import (
	"encoding/json"
	"strings"
	"testing"

	"objstore/admin"
)

func TestTheListOfRevealedKeysIsLeftOut(t *testing.T) {
	f := admin.Finding{Kind: admin.KindRevealedKeys, Status: admin.HealthHealthy, Text: "it reveals 1 access key", Causes: []string{"access key K of alice"}}
	text, err := json.Marshal(redactInfo(admin.Info{Health: admin.Health{Status: admin.HealthHealthy, Findings: &[]admin.Finding{f}}, Warnings: f.Warnings()}))
	if err != nil || strings.Contains(string(text), "alice") || strings.Count(string(text), f.Text) != 2 {
		t.Errorf("got %s, %v", text, err)
	}
}

func TestATargetsErrorIsLeftOut(t *testing.T) {
	f := admin.Finding{Kind: admin.KindBacklogStuck, Status: admin.HealthHealthy, Text: "it is failing", Causes: []string{"PUT salaries.csv: 500"}}
	text, err := json.Marshal(redactInfo(admin.Info{Health: admin.Health{Status: admin.HealthHealthy, Findings: &[]admin.Finding{f}}, Warnings: f.Warnings()}))
	if err != nil || strings.Contains(string(text), "salaries") || !strings.Contains(string(text), f.Text) {
		t.Errorf("got %s, %v", text, err)
	}
}
