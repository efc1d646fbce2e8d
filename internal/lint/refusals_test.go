package lint

import (
	"flag"
	"go/ast"
	"go/token"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "add the new texts of a release to the golden file")

// TestTextsOfRefusalsStay: a replica keeps the answer to a command that it refused, text and all, among the rows that replicas
// compare. Two binaries with other texts would have other rows, and the replicas in the minority be stopped for good.
func TestTextsOfRefusalsStay(t *testing.T) {
	const golden = "testdata/refusals.golden"
	files, err := loadTree()
	if err != nil {
		t.Fatal(err)
	}
	var texts []string
	for _, f := range files {
		if f.AST == nil || f.Test() || f.Dir() != "metadata" && f.Dir() != "cluster" {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			if name, ok := call.Fun.(*ast.Ident); !ok || name.Name != "refuse" {
				return true
			}
			for _, arg := range call.Args {
				if text, ok := arg.(*ast.BasicLit); ok && text.Kind == token.STRING {
					texts = append(texts, f.Dir()+" "+text.Value)
					break // the others are arguments of the format
				}
			}
			return true
		})
	}
	released, err := os.ReadFile(golden)
	if err != nil || len(released) == 0 {
		t.Fatalf("read %s: %d bytes, %v", golden, len(released), err)
	}
	for text := range strings.Lines(string(released)) {
		if text = strings.TrimSpace(text); !slices.Contains(texts, text) {
			t.Errorf("a released text is gone; it may change only with a new version of its command: %s", text)
		}
	}
	if *update && !t.Failed() { // when a release is frozen
		slices.Sort(texts)
		if err := os.WriteFile(golden, []byte(strings.Join(slices.Compact(texts), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
