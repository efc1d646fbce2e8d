package fabric

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// schema is as much of JSON Schema as docs/formats/pfc-check.schema.json uses.
type schema struct {
	Ref        string             `json:"$ref"`
	Type       string             `json:"type"`
	Enum       []any              `json:"enum"`
	Required   []string           `json:"required"`
	Properties map[string]*schema `json:"properties"`
	Items      *schema            `json:"items"`
	Additional json.RawMessage    `json:"additionalProperties"`
	Defs       map[string]*schema `json:"$defs"`
}

func (s *schema) check(root *schema, at string, v any) []string {
	if name, ok := strings.CutPrefix(s.Ref, "#/$defs/"); ok {
		return root.Defs[name].check(root, at, v)
	}
	var out []string
	bad := func(format string, args ...any) { out = append(out, at+": "+fmt.Sprintf(format, args...)) }
	if s.Enum != nil && !slices.ContainsFunc(s.Enum, func(e any) bool { return reflect.DeepEqual(e, v) }) {
		bad("read %v, expected one of %v", v, s.Enum)
	}
	switch v := v.(type) {
	case map[string]any:
		if s.Type != "object" {
			bad("an object, expected %s", s.Type)
		}
		for _, r := range s.Required {
			if _, there := v[r]; !there {
				bad("%s is missing", r)
			}
		}
		for name, x := range v {
			switch p := s.Properties[name]; {
			case p != nil:
				out = append(out, p.check(root, at+"."+name, x)...)
			case string(s.Additional) == "false":
				bad("%s is not described", name)
			}
		}
	case []any:
		if s.Type != "array" {
			bad("an array, expected %s", s.Type)
		}
		for i, x := range v {
			out = append(out, s.Items.check(root, fmt.Sprintf("%s[%d]", at, i), x)...)
		}
	case string:
		if s.Type != "string" {
			bad("a string, expected %s", s.Type)
		}
	case float64:
		if s.Type != "integer" || v != float64(int64(v)) {
			bad("number %v, expected %s", v, s.Type)
		}
	case bool:
		if s.Type != "boolean" {
			bad("a boolean, expected %s", s.Type)
		}
	default:
		bad("read %v", v)
	}
	return out
}

func loadSchema(t *testing.T) *schema {
	t.Helper()
	text, err := os.ReadFile("../../docs/formats/pfc-check.schema.json")
	if err != nil {
		t.Fatal(err)
	}
	var s schema
	if err := json.Unmarshal(text, &s); err != nil {
		t.Fatal(err)
	}
	return &s
}

// against returns what is wrong with JSON by the published schema.
func against(t *testing.T, s *schema, b []byte) []string {
	t.Helper()
	var v any
	if err := json.Unmarshal(b, &v); err != nil {
		t.Fatal(err)
	}
	return s.check(s, "result", v)
}

//test:race-soak
func TestEveryReportFollowsThePublishedSchema(t *testing.T) {
	s := loadSchema(t)
	for _, name := range slices.Concat(fixtures(t, "base"), fixtures(t, "cases")) {
		f := loadFixture(t, name)
		r := JudgeHost(f.host(t.Context()), f.opt)
		b, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		for _, bad := range against(t, s, b) {
			t.Errorf("%s: %s", name, bad)
		}
		back, err := ParseReport(b)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if again, _ := json.Marshal(back); !bytes.Equal(again, b) {
			t.Errorf("%s: a report that was read back differs", name)
		}
	}
}

func TestTheSchemaRefusesWhatIsNotAReport(t *testing.T) {
	s := loadSchema(t)
	b, err := json.Marshal(JudgeHost(loadFixture(t, "testdata/base/rxe.txtar").host(t.Context()), DefaultOptions()))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range [][2]string{{`"verdict":"UNKNOWN"`, `"verdict":"GOOD"`}, {`"schema":1`, `"schema":2`}, {`"mode":"host"`, `"more":1`},
		{`"layer":"L0"`, `"layer":"L9"`}, {`"hosts":["host1"]`, `"hosts":[1]`}, {`"exit_status":4`, `"exit_status":"4"`}} {
		changed := bytes.Replace(b, []byte(c[0]), []byte(c[1]), 1)
		if bytes.Equal(changed, b) {
			t.Fatalf("%s is not in the report", c[0])
		}
		if len(against(t, s, changed)) == 0 {
			t.Errorf("%s was accepted", c[1])
		}
	}
}

// TestAHostIsJudgedTheSameAfterTheWayThroughJSON: agents send facts, the coordinator judges.
//
//test:race-soak
func TestAHostIsJudgedTheSameAfterTheWayThroughJSON(t *testing.T) {
	for _, name := range slices.Concat(fixtures(t, "base"), fixtures(t, "cases")) {
		f := loadFixture(t, name)
		h := f.host(t.Context())
		b, err := json.Marshal(h)
		if err != nil {
			t.Fatal(err)
		}
		var back Host
		if err := json.Unmarshal(b, &back); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if want, got := table(t, JudgeHost(h, f.opt), true), table(t, JudgeHost(&back, f.opt), true); want != got {
			t.Errorf("%s: judged otherwise:\n%s\n%s", name, want, got)
		}
	}
}
