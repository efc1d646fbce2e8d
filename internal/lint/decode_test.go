package lint

import (
	"go/ast"
	"slices"
	"testing"
)

// The rules that decide whether data is readable must not be written a second time: two readers once
// shared a fault that reported readable data as lost, and each needed its own fix.
func TestStoredDataIsDecodedInOnePlace(t *testing.T) {
	files, err := loadTree()
	if err != nil {
		t.Fatal(err)
	}
	var uses []string
	for _, f := range files {
		if f.AST == nil || f.Test() || f.Dir() == "erasure" {
			continue
		}
		for node := range ast.Preorder(f.AST) {
			if name, ok := node.(*ast.SelectorExpr); ok && name.Sel.Name == "Reconstruct" {
				uses = append(uses, f.Path)
			}
		}
	}
	if want := []string{"blob/read/decode.go"}; !slices.Equal(uses, want) {
		t.Errorf("Reconstruct is used in %v, expected once in %v; use a fetch or a Rebuild", uses, want)
	}
}
