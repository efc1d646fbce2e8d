package rdma

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"objstore/shard"
)

// s3Constants returns the values of the string constants under s3/ whose names start with prefix.
func s3Constants(t *testing.T, prefix string) []string {
	t.Helper()
	var values []string
	collect := func(n ast.Node) bool {
		if spec, ok := n.(*ast.ValueSpec); ok {
			for i, value := range spec.Values {
				if literal, ok := value.(*ast.BasicLit); ok && strings.HasPrefix(spec.Names[i].Name, prefix) {
					if text, _ := strconv.Unquote(literal.Value); text != "" {
						values = append(values, text)
					}
				}
			}
		}
		return true
	}
	err := filepath.WalkDir("../../../s3", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err == nil {
			ast.Inspect(file, collect)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return values
}

func TestThePageExplainsEveryReasonInTheCode(t *testing.T) {
	inCode := map[eventKind][]string{decline: s3Constants(t, "Reason"), failure: s3Constants(t, "Cause")}
	for _, reason := range shard.Reasons() {
		inCode[fallback] = append(inCode[fallback], reason.String())
	}
	for kind, reasons := range inCode {
		for _, reason := range reasons {
			if e := explanations[kind][reason]; e.Meaning == "" || e.Fix == "" || strings.Count(string(e.Meaning+e.Fix), "`")%2 != 0 {
				t.Errorf("%s %q needs a meaning and a fix in reasons.go, with paired backquotes", kind, reason)
			}
		}
		for reason := range maps.Keys(explanations[kind]) {
			if !slices.Contains(reasons, reason) {
				t.Errorf("%s %q is explained, but the code does not have it", kind, reason)
			}
		}
	}
}
