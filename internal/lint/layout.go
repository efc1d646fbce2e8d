package lint

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	maxSubfolders = 25
	treePage      = "docs/ARCHITECTURE.md"
)

var (
	treeLine   = regexp.MustCompile(`(?m)^( *)([a-z0-9/]+)/(?: |$)`)
	goFileName = regexp.MustCompile(`\b[a-z][\w/]*\.go\b`)
)

// CheckFolders finds folders with too many subfolders, and compares the tree with its drawing. Where
// that shows one subfolder of a folder, it must show all.
func CheckFolders(files []*File) []Problem {
	folders := map[string]bool{}
	var drawn map[string]bool
	for _, f := range files {
		addWithParents(folders, f.Dir())
		if f.Path == treePage {
			drawn = drawnFolders(string(f.Src))
		}
	}
	var out []Problem
	expanded := map[string]bool{".": true}
	for _, dir := range slices.Sorted(maps.Keys(drawn)) {
		expanded[path.Dir(dir)] = true
		if !folders[dir] {
			out = append(out, Problem{treePage, 1, "draws " + dir + ", which is not there"})
		}
	}
	subfolders := map[string]int{}
	for _, dir := range slices.Sorted(maps.Keys(folders)) {
		parent := path.Dir(dir)
		subfolders[parent]++
		if subfolders[parent] == maxSubfolders+1 {
			out = append(out, Problem{parent, 1, fmt.Sprintf("more than %d subfolders: group them", maxSubfolders)})
		}
		if expanded[parent] && !drawn[dir] && hasGoSource(files, dir) {
			out = append(out, Problem{treePage, 1, "does not draw " + dir})
		}
	}
	return out
}

func hasGoSource(files []*File, dir string) bool {
	return slices.ContainsFunc(files, func(f *File) bool { return f.AST != nil && under(f.Dir(), dir) })
}

func addWithParents(folders map[string]bool, dir string) {
	for ; dir != "."; dir = path.Dir(dir) {
		folders[dir] = true
	}
}

// drawnFolders reads a tree whose levels are indented by two spaces.
func drawnFolders(page string) map[string]bool {
	drawn := map[string]bool{}
	var names []string
	for _, m := range treeLine.FindAllStringSubmatch(page, -1) {
		depth := min(len(m[1])/2, len(names))
		names = append(names[:depth], m[2])
		addWithParents(drawn, strings.TrimLeft(path.Join(names...), "/"))
	}
	return drawn
}

// CheckIntroductions finds package comments that name a file which is not there. A name starts at the
// package's folder or at the root.
func CheckIntroductions(files []*File) []Problem {
	there := map[string]bool{}
	for _, f := range files {
		there[f.Path] = true
	}
	var out []Problem
	for _, f := range files {
		if f.AST == nil {
			continue
		}
		for _, name := range goFileName.FindAllString(f.AST.Doc.Text(), -1) {
			if !there[name] && !there[path.Join(f.Dir(), name)] {
				out = append(out, Problem{f.Path, 1, "names " + name + ", which is not there"})
			}
		}
	}
	return out
}
