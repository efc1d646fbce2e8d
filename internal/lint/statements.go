package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// firstReleaseList names the files to which CheckStatements does not apply.
const firstReleaseList = "internal/lint/testdata/first-release.txt"

// CheckStatements finds code that hides a step from its reader. For example,
//
//	if buf.Release(); err != nil {
//
// reads as if Release had returned err. Each statement gets its own line, an initializer assigns only
// what its condition tests, and && inside || has parentheses.
func CheckStatements(files []*File) []Problem {
	var out []Problem
	exempt := firstReleaseFiles(files)
	for _, f := range files {
		if f.AST == nil || exempt[f.Path] {
			continue
		}
		for n := range ast.Preorder(f.AST) {
			out = append(out, f.checkList(statementsOf(n))...)
			if text := hiddenStep(n); text != "" {
				out = append(out, Problem{f.Path, f.line(n.Pos()), text})
			}
		}
	}
	return out
}

func firstReleaseFiles(files []*File) map[string]bool {
	paths := map[string]bool{}
	for _, f := range files {
		if f.Path != firstReleaseList {
			continue
		}
		for line := range strings.Lines(string(f.Src)) {
			if !strings.HasPrefix(line, "#") {
				paths[strings.TrimSpace(line)] = true
			}
		}
	}
	return paths
}

func statementsOf(n ast.Node) []ast.Stmt {
	switch n := n.(type) {
	case *ast.BlockStmt:
		return n.List
	case *ast.CaseClause:
		return n.Body
	case *ast.CommClause:
		return n.Body
	}
	return nil
}

func (f *File) checkList(list []ast.Stmt) []Problem {
	var out []Problem
	for i, s := range list {
		line := f.line(s.Pos())
		if i > 0 && f.line(list[i-1].End()) == line {
			out = append(out, Problem{f.Path, line, "two statements share a line: give each its own"})
		}
		if assign, ok := s.(*ast.AssignStmt); ok && len(assign.Rhs) > 2 {
			out = append(out, Problem{f.Path, line, "three or more values are assigned at once: give each its own line"})
		}
	}
	return out
}

// hiddenStep returns what is wrong with an initializer or a condition, or "".
func hiddenStep(n ast.Node) string {
	switch n := n.(type) {
	case *ast.IfStmt:
		if n.Init != nil && !testsAssigned(n.Cond, n.Init) {
			return "the initializer does more than assign what the condition tests: move it before the if"
		}
	case *ast.SwitchStmt:
		if n.Init != nil && plainAssignment(n.Init) == nil {
			return "the initializer is not a plain assignment: move it before the switch"
		}
	case *ast.BinaryExpr:
		if n.Op == token.LOR && (isAnd(n.X) || isAnd(n.Y)) {
			return "&& and || are mixed: add parentheses"
		}
	}
	return ""
}

func isAnd(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

func plainAssignment(s ast.Stmt) *ast.AssignStmt {
	if assign, ok := s.(*ast.AssignStmt); ok && (assign.Tok == token.DEFINE || assign.Tok == token.ASSIGN) {
		return assign
	}
	return nil
}

// testsAssigned reports whether cond tests every value that init assigns. Of the results of one
// expression, as in "v, ok := m[k]", it needs to test only one.
func testsAssigned(cond ast.Expr, init ast.Stmt) bool {
	assign := plainAssignment(init)
	if assign == nil {
		return false
	}
	tested := func(e ast.Expr) bool { return mentions(cond, types.ExprString(e)) }
	if len(assign.Rhs) == 1 {
		return slices.ContainsFunc(assign.Lhs, tested)
	}
	return !slices.ContainsFunc(assign.Lhs, func(e ast.Expr) bool { return !tested(e) })
}

// mentions reports whether in contains the expression text. The field in x.err is not the variable err.
func mentions(in ast.Node, text string) bool {
	fields := map[ast.Node]bool{}
	for n := range ast.Preorder(in) {
		if selector, ok := n.(*ast.SelectorExpr); ok {
			fields[selector.Sel] = true
		}
		if e, ok := n.(ast.Expr); ok && !fields[n] && types.ExprString(e) == text {
			return true
		}
	}
	return false
}
