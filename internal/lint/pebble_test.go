package lint

import (
	"go/ast"
	"go/types"
	"testing"
)

// With FormatNewest, or with no format at all, updating Pebble would upgrade users' stores irreversibly. e2e/compat checks
// the version that reaches the disk.
func TestPebbleFormatIsPinned(t *testing.T) {
	files, err := loadTree()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if f.AST == nil || f.Test() {
			continue
		}
		opens, pins := false, false
		for node := range ast.Preorder(f.AST) {
			switch node := node.(type) {
			case *ast.KeyValueExpr:
				pins = pins || types.ExprString(node.Key) == "FormatMajorVersion"
			case *ast.SelectorExpr:
				switch name := types.ExprString(node); name {
				case "pebble.Open":
					opens = true
				case "pebble.FormatNewest", "pebble.FormatDefault", "pebble.FormatMinSupported":
					t.Errorf("%s:%d: %s changes with Pebble's version; name a fixed format", f.Path, f.line(node.Pos()), name)
				}
			}
		}
		if opens && !pins {
			t.Errorf("%s opens Pebble without setting FormatMajorVersion", f.Path)
		}
	}
}
