package diagnose

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/config"
)

// A new text setting fails this test until someone decides whether it may leave the site.
func TestEverySettingIsEitherHarmlessOrKnownToBeHidden(t *testing.T) {
	var hiddenNames []string
	for _, row := range config.Default().Rows() {
		if !harmless(row) {
			hiddenNames = append(hiddenNames, row.Name)
		}
	}
	want := []string{"OBJ_ROOT_ACCESS_KEY", "OBJ_ROOT_SECRET_KEY", "OBJ_NODE_KEY_FILE", "OBJ_KMS_KEY_FILE", "OBJ_KMS_VAULT_URL",
		"OBJ_KMS_VAULT_TOKEN_FILE", "OBJ_KMS_VAULT_CA_FILE", "OBJ_CONSOLE_OIDC_PROVIDER", "OBJ_CONSOLE_OIDC_CLIENT_ID",
		"OBJ_CONSOLE_OIDC_SECRET_FILE", "OBJ_CONSOLE_OIDC_SCOPES", "OBJ_S3_RDMA_DC_KEY"}
	if !slices.Equal(hiddenNames, want) {
		t.Errorf("hidden: %v, want %v", hiddenNames, want)
	}
	for _, kind := range []string{"text", "secret", "url"} {
		if got := redactSettings([]config.Row{{Name: "of a newer node", Kind: kind, Value: "password"}}); got[0].Value != hidden {
			t.Errorf("%s: %+v", kind, got)
		}
	}
}

func TestMetadataFaultsLoseTheKeysThatTheyQuote(t *testing.T) {
	const quoted, bare = `apply entry 7 of "payroll.xlsx" failed`, "open the store: pebble: bad key payroll.xlsx#3,SET: input/output error"
	current := admin.Info{Formed: true, StoppedReplicas: []admin.StoppedReplica{{Node: 1, Drive: 1, Group: 2, Reason: quoted}},
		Groups: []admin.GroupInfo{{Stopped: "raft: payroll.xlsx"}}, Drives: []admin.DriveInfo{{MetadataFault: bare}, {Cause: "sync: payroll.xlsx"}, {Cause: "sync /mnt/d1: read-only file system"}}}
	current.Warnings = []string{"node 1 stopped its replica of group 2 on drive 1: " + quoted + ". Wait."}
	current.Health = admin.Health{Status: admin.HealthDegraded, Findings: &[]admin.Finding{{Causes: []string{"drive 1: " + bare, "group 2: " + quoted}}}}
	released := admin.Info{Formed: true, Warnings: []string{"node 1 stopped its replica of group 2: " + quoted}}
	for _, tc := range []struct {
		info admin.Info
		kept []string
	}{
		{current, []string{"open the store: **redacted**: input/output error", "sync /mnt/d1: read-only file system", "apply entry 7 of: **redacted**. "}},
		{released, []string{"group 2: apply entry 7 of"}},
	} {
		text, err := json.Marshal(redactInfo(tc.info))
		if err != nil || strings.Contains(string(text), "payroll") {
			t.Errorf("%v: %s", err, text)
		}
		for _, kept := range tc.kept {
			if !strings.Contains(string(text), kept) {
				t.Errorf("%q is gone: %s", kept, text)
			}
		}
	}
}

func TestAnotherServicesMetricsAreDropped(t *testing.T) {
	const own = "# HELP objstore_up Up.\n# TYPE objstore_up gauge\nobjstore_up 1\n"
	if got := ownMetrics("other_login{password=\"x\"} 1\n" + own + "<html>objstore_\n"); got != own {
		t.Error(got)
	}
}
