package config

import (
	"fmt"
	"strings"
	"testing"

	"objstore/internal/base/parse"
)

// spellings maps other ways to type a value of e to the way it is shown.
func spellings(t *testing.T, e entry) map[string]string {
	t.Helper()
	typed := map[string]string{strings.ToUpper(e.def): e.def}
	_, highest, _ := strings.Cut(e.bounds, "..")
	switch e.kind {
	case "switch", "choice":
		synonyms := map[string][]string{"on": {"true", "1", "yes"}, "off": {"False", "0", "no"}}
		for word := range strings.SplitSeq(e.bounds, "|") {
			for _, text := range append(synonyms[word], strings.ToUpper(word)) {
				typed[text] = word
			}
		}
	case "size":
		n, _ := parse.Size(highest)
		typed[fmt.Sprintf("%d.%03d kB", n/1000, n%1000)] = highest
	case "duration":
		typed = map[string]string{"0d " + highest: highest}
	case "number":
		n, _ := parse.Int[int](highest)
		typed[fmt.Sprintf("%#x", n)] = highest
	case "text":
		example, ok := map[string][2]string{
			"OBJ_RACK":               {"Row1.Rack-2", "row1.rack-2"},
			"OBJ_AUDIT_LOG":          {"/var/log/audit.jsonl", "/var/log/audit.jsonl"},
			"OBJ_S3_REGION":          {"EU-West-1", "eu-west-1"},
			"OBJ_S3_DOMAIN":          {"https://S3.example.net.:9000/", "s3.example.net"},
			"OBJ_ROOT_ACCESS_KEY":    {"Root", "Root"},
			"OBJ_RDMA_DEVICES":       {"mlx5_0, mlx5_1:1,", "mlx5_0,mlx5_1:1"},
			"OBJ_S3_RDMA_DEVICES":    {"mlx5_0, mlx5_1:1,", "mlx5_0,mlx5_1:1"},
			"OBJ_S3_RDMA_NETWORKS":   {"10.0.0.0/8 , fd00::/8", "10.0.0.0/8,fd00::/8"},
			"OBJ_TRUSTED_PROXIES":    {"10.0.0.5 , fd00::/64,", "10.0.0.5,fd00::/64"},
			"OBJ_RDMA_TRAFFIC_CLASS": {"0x68", "104"},
			"OBJ_S3_RDMA_DC_KEY":     {"255", "0xff"},

			"OBJ_NODE_KEY_FILE":        {"node.key", "node.key"},
			"OBJ_KMS_KEY_FILE":         {"master.key", "master.key"},
			"OBJ_KMS_VAULT_URL":        {"vault.example.net:8200/", "https://vault.example.net:8200/v1/transit"},
			"OBJ_KMS_VAULT_TOKEN_FILE": {"token", "token"},
			"OBJ_KMS_VAULT_CA_FILE":    {"ca.pem", "ca.pem"},

			"OBJ_CONSOLE_OIDC_PROVIDER":    {"Corp", "Corp"},
			"OBJ_CONSOLE_OIDC_CLIENT_ID":   {"Console-1", "Console-1"},
			"OBJ_CONSOLE_OIDC_SECRET_FILE": {"/etc/secret", "/etc/secret"},
			"OBJ_CONSOLE_OIDC_SCOPES":      {"Email,  User.Read,", "email User.Read"},
		}[e.name]
		if !ok {
			t.Errorf("%s needs an example", e.name)
		}
		typed[example[0]] = example[1]
	case "secret":
		return nil
	default:
		t.Errorf("%s has the unknown kind %s", e.name, e.kind)
	}
	return typed
}

func TestEverySettingAcceptsTheSpellingsOfItsKind(t *testing.T) {
	for _, e := range table(Default()) {
		for text, want := range spellings(t, e) {
			if err := e.set("\ufeff " + text + " \r"); err != nil || e.show() != want {
				t.Errorf("%s=%s: got %q, %v; want %q", e.name, text, e.show(), err, want)
			}
		}
		if e.kind == "size" || e.kind == "duration" {
			if err := e.set("1,5m"); err == nil || !strings.Contains(err.Error(), "comma") || strings.Contains(err.Error(), "range") {
				t.Errorf("%s=1,5m: %v", e.name, err)
			}
		}
	}
}

func TestASecretWithALineEndingGetsOneErrorThatNamesTheCause(t *testing.T) {
	_, err := Load([]string{"OBJ_ROOT_ACCESS_KEY=root\r", "OBJ_ROOT_SECRET_KEY=hushhush\r"})
	if got := fmt.Sprint(err); !strings.Contains(got, "line ending") || strings.Contains(got, "hush") || strings.Contains(got, "\n") {
		t.Error(got)
	}
}

func FuzzSettingsAreShownExactly(f *testing.F) {
	for _, seed := range []string{"TRUE", "0.1GB", "1.5d", "0x10", "a, b", "10.0.0.0/8", "http://a.b/",
		"a /", `","`, `""","""`, `"a,,b"`, strings.Repeat("0", 64) + "/"} {
		f.Add(seed)
	}
	s := Default()
	entries := table(s)
	f.Fuzz(func(t *testing.T, text string) {
		for _, e := range entries {
			if e.set(text) != nil {
				continue
			}
			want := *s
			if err := e.set(e.show()); err != nil || *s != want {
				t.Fatalf("%s=%q changes when it is shown and read again: %v", e.name, text, err)
			}
		}
	})
}
