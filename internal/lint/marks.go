package lint

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"
)

const markPrefix = "//test:"

// The marks by which the scripts select tests (docs/testing.md), for each kind of test.
var (
	packageMarks = []string{"sim", "norace", "race-soak", "race-full", "race-full-soak", "generate"}
	processMarks = []string{"smoke", "alone", "quiet", "race-nodes", "race-nodes-soak", "power", "deadline"}
)

// CheckMarks finds marks that would silently run a test in the wrong tier, or in none. The scripts
// skip tests by name in all packages at once, so no other test may have a marked test's name.
func CheckMarks(files []*File) []Problem {
	uses := map[string]int{}
	for _, f := range files {
		for _, test := range f.tests() {
			uses[test.Name.Name]++
		}
	}
	var out []Problem
	for _, f := range files {
		if f.Test() {
			out = append(out, f.checkMarks(uses)...)
		}
	}
	return out
}

// tests returns a file's tests and fuzz targets by their first line.
func (f *File) tests() map[int]*ast.FuncDecl {
	if !f.Test() {
		return nil
	}
	tests := map[int]*ast.FuncDecl{}
	for _, d := range f.AST.Decls {
		fn, ok := d.(*ast.FuncDecl)
		if ok && (strings.HasPrefix(fn.Name.Name, "Test") || strings.HasPrefix(fn.Name.Name, "Fuzz")) {
			tests[f.line(fn.Pos())] = fn
		}
	}
	return tests
}

func (f *File) checkMarks(uses map[string]int) []Problem {
	known := packageMarks
	if under(f.Dir(), "e2e") {
		known = processMarks
	}
	tests := f.tests()
	var out []Problem
	for _, group := range f.AST.Comments {
		test := tests[f.line(group.End())+1]
		for _, comment := range group.List {
			text, marked := strings.CutPrefix(comment.Text, markPrefix)
			if !marked {
				continue
			}
			mark, _, _ := strings.Cut(text, " ")
			at := Problem{Path: f.Path, Line: f.line(comment.Pos())}
			switch {
			case !slices.Contains(known, mark):
				at.Text = fmt.Sprintf("unknown mark %q; here, choose from %s", mark, strings.Join(known, ", "))
			case test == nil:
				at.Text = "a mark must stand directly above a test"
			case uses[test.Name.Name] > 1:
				at.Text = "the mark would also select another " + test.Name.Name + ": rename one"
			default:
				continue
			}
			out = append(out, at)
		}
	}
	return out
}
