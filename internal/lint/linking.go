package lint

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// CheckLinking checks that programs which only talk to a cluster link neither its storage engine nor Raft, by any chain of
// imports. Whoever imports the admin or S3 client would get those modules too.
func CheckLinking(files []*File) []Problem {
	clients := []string{"admin", "client", "scripts/pfc-check"}
	engines := []string{"github.com/cockroachdb/pebble", "go.etcd.io/raft"}
	imports := map[string][]string{} // by package
	for _, f := range files {
		for _, path := range linkedImports(f) {
			imports[Module+"/"+f.Dir()] = append(imports[Module+"/"+f.Dir()], path)
		}
	}
	chains := map[string][]string{} // from a package to an engine; nil if there is none
	var chain func(path string) []string
	chain = func(path string) []string {
		if slices.ContainsFunc(engines, func(e string) bool { return under(path, e) }) {
			return []string{path}
		}
		if _, seen := chains[path]; !seen {
			chains[path] = nil
			for _, next := range imports[path] {
				if rest := chain(next); rest != nil {
					chains[path] = append([]string{path}, rest...)
					break
				}
			}
		}
		return chains[path]
	}
	var out []Problem
	for _, f := range files {
		if !slices.ContainsFunc(clients, func(dir string) bool { return under(f.Dir(), dir) }) {
			continue
		}
		for _, path := range linkedImports(f) {
			if c := chain(path); c != nil {
				out = append(out, Problem{f.Path, 1, fmt.Sprintf("a client links a storage engine: %s", strings.Join(c, " imports "))})
			}
		}
	}
	return out
}

// linkedImports returns the imports of a Go file that is not a test.
func linkedImports(f *File) (paths []string) {
	if f.AST == nil || f.Test() {
		return nil
	}
	for _, spec := range f.AST.Imports {
		if path, err := strconv.Unquote(spec.Path.Value); err == nil {
			paths = append(paths, path)
		}
	}
	return paths
}
