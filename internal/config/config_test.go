package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestAnEmptyEnvironmentGivesTheDefaults(t *testing.T) {
	s, err := Load([]string{"PATH=/bin", "AWS_REGION=x"})
	if err != nil {
		t.Fatal(err)
	}
	if !s.ShardTLS || s.PutBufferBytes != 192<<20 || s.S3Region != "" || s.Region() != "us-east-1" || s.VerifyInterval != 7*24*time.Hour {
		t.Errorf("defaults: %+v", *s)
	}
}

func TestEveryValueIsReadBackAsItIsShown(t *testing.T) {
	for _, r := range Default().Rows() {
		if r.Value != r.Default {
			t.Errorf("%s: shown as %q, default is %q", r.Name, r.Value, r.Default)
		}
		if r.Value == "" {
			continue
		}
		if _, err := Load([]string{r.Name + "=" + r.Value}); err != nil {
			t.Errorf("%s: the value shown is refused: %v", r.Name, err)
		}
	}
}

func TestTheTableIsWellFormed(t *testing.T) {
	rows, seen := Default().Rows(), map[string]bool{}
	for _, r := range rows {
		if !strings.HasPrefix(r.Name, Prefix) || seen[r.Name] || r.Help == "" {
			t.Errorf("bad or repeated row %+v", r)
		}
		seen[r.Name] = true
	}
}

func TestProblemsAreNamed(t *testing.T) {
	for _, c := range []struct {
		env  string
		want []string
	}{
		{"OBJ_SHARD_TSL=off", []string{"OBJ_SHARD_TSL", "no such setting", "OBJ_SHARD_TLS?"}},
		{"OBJ_COMPLETELY_DIFFERENT=1", []string{"OBJ_COMPLETELY_DIFFERENT", "objstore config"}},
		{"OBJ_GC_PERCENT=100", []string{"OBJ_GC_PERCENT", "was removed", "GOGC"}},
		{"OBJ_S3_RDMA_HOP_LIMIT=", []string{"OBJ_S3_RDMA_HOP_LIMIT", "was removed; unset it"}},
		{"OBJ_=1", []string{"OBJ_:", "no such setting"}},
		{"OBJ_SHARD_TLS=maybe", []string{"OBJ_SHARD_TLS", `"maybe"`, "on or off"}},
		{"OBJ_SHARD_TLS=", []string{"OBJ_SHARD_TLS", `""`, "on or off"}},
		{"OBJ_LOG_FORMAT=xml", []string{`"xml"`, "text, json"}},
		{"OBJ_LOG_LEVEL=trace", []string{`"trace"`, "debug, info, warn, error"}},
		{"OBJ_PUT_BUFFER_BYTES=1KiB", []string{`"1KiB"`, "16MiB to 64GiB"}},
		{"OBJ_PUT_BUFFER_BYTES=200X", []string{`"200X"`, "unknown unit"}},
		{"OBJ_MAX_REQUESTS=0", []string{`"0"`, "use 1 to 100000"}},
		{"OBJ_MAX_REQUESTS=ten", []string{`"ten"`}},
		{"OBJ_VERIFY_INTERVAL=1", []string{`"1"`, "no unit"}},
		{"OBJ_VERIFY_INTERVAL=-1h", []string{`"-1h"`, "use 0s"}},
		{"OBJ_INLINE_BYTES=16KiB", []string{`"16KiB"`, "0 to 8KiB"}},
		{"OBJ_PUT_GRACE=0s", []string{`"0s"`, "use 1ms"}},
		{"OBJ_DRIVE_STUCK_TIMEOUT=1s", []string{`"1s"`, "use 5s"}},
		{"OBJ_DRIVE_SEGMENT_BYTES=2MiB", []string{`"2MiB"`, "4MiB to 4GiB, or auto"}},
		{"OBJ_DRIVE_SEGMENT_BYTES=4194305", []string{`"4194305"`, "a multiple of 4KiB"}},
		{"OBJ_DRIVE_RESERVE_BYTES=none", []string{`"none"`, "or auto"}},
		{"OBJ_RACK=row 1", []string{`"row 1"`, "rack-1"}},
		{"OBJ_S3_REGION=Us East", []string{`"Us East"`}},
		{"OBJ_ROOT_ACCESS_KEY=a/b/c", []string{"invalid access key"}},
		{"OBJ_ROOT_ACCESS_KEY=abcdef", []string{"OBJ_ROOT_SECRET_KEY", "both or none"}},
		{"OBJ_RDMA_PLAINTEXT=never", []string{`"never"`, "warn, refuse"}},
		{"OBJ_RDMA_TRAFFIC_CLASS=256", []string{`"256"`, "0 to 255"}},
		{"OBJ_RDMA_DEVICES=mlx5 0", []string{"device[:port][@address]"}},
	} {
		_, err := Load([]string{c.env})
		if err == nil {
			t.Errorf("%s: accepted", c.env)
			continue
		}
		for _, w := range c.want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: error %q does not say %q", c.env, err, w)
			}
		}
	}
}

func TestAllProblemsAreReportedAtOnceAndASecretIsNot(t *testing.T) {
	_, err := Load([]string{"OBJ_NOPE=1", "OBJ_SHARD_TLS=x", "OBJ_ROOT_SECRET_KEY=hush me"})
	if err == nil {
		t.Fatal("accepted")
	}
	for _, w := range []string{"OBJ_NOPE", "OBJ_SHARD_TLS", "OBJ_ROOT_SECRET_KEY"} {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("error %q does not name %s", err, w)
		}
	}
	if strings.Contains(err.Error(), "hush") {
		t.Errorf("error %q shows the secret", err)
	}
}

func TestASecretIsNotShown(t *testing.T) {
	s, err := Load([]string{"OBJ_ROOT_ACCESS_KEY=root", "OBJ_ROOT_SECRET_KEY=verysecret"})
	if err != nil {
		t.Fatal(err)
	}
	var table, raw bytes.Buffer
	if err := s.WriteTable(&table); err != nil {
		t.Fatal(err)
	}
	if err := s.WriteJSON(&raw); err != nil {
		t.Fatal(err)
	}
	for _, out := range []string{table.String(), raw.String()} {
		if strings.Contains(out, "verysecret") || !strings.Contains(out, "redacted") {
			t.Errorf("shown: %s", out)
		}
	}
	var rows []Row
	if err := json.Unmarshal(raw.Bytes(), &rows); err != nil || len(rows) != len(s.Rows()) {
		t.Errorf("JSON of %d rows: %v", len(rows), err)
	}
}

func TestEverySettingIsDocumented(t *testing.T) {
	doc, err := os.ReadFile(filepath.Join("..", "..", "docs", "configuration.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range Default().Rows() {
		line := "| `" + r.Name + "` | " + dash(r.Default) + " |"
		if !strings.Contains(string(doc), line) {
			t.Errorf("docs/configuration.md lacks the row that begins %s", line)
		}
	}
}

func TestASizeThatTheDriveDecidesIsShownAsAuto(t *testing.T) {
	for _, v := range []string{"auto", "0", "7MiB"} {
		s, err := Load([]string{"OBJ_DRIVE_BALLAST_BYTES=" + v})
		if err != nil {
			t.Fatalf("%s: %v", v, err)
		}
		var table, line bytes.Buffer
		if err := errors.Join(s.WriteTable(&table), s.WriteChanged(&line)); err != nil {
			t.Fatal(err)
		}
		want, changed := "auto", "settings: all at their defaults (objstore config)\n"
		if v == "7MiB" {
			want, changed = v+" *", "settings: OBJ_DRIVE_BALLAST_BYTES=7MiB, all others at their defaults (objstore config)\n"
		}
		if !regexp.MustCompile(`OBJ_DRIVE_BALLAST_BYTES +`+regexp.QuoteMeta(want)).MatchString(table.String()) || line.String() != changed {
			t.Errorf("%s is shown as\n%s\n%s", v, table.String(), line.String())
		}
	}
}
