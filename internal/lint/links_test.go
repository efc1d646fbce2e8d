package lint

import (
	"bytes"
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)`)
	codeSpan     = regexp.MustCompile("`[^`]*`")
	heading      = regexp.MustCompile(`^#+ +(.*)`)
	notInAnchor  = regexp.MustCompile(`[^\pL\pN _-]`)
	// docsPath matches a path from the repository's root, but not the tail of a URL.
	docsPath = regexp.MustCompile(`(?:^|[^\w/])(docs/[\w/.-]+\.md(?:#[\w-]+)?)`)
)

// proseLines returns the lines of a Markdown file, with fenced code blocks blanked.
func proseLines(f *File) []string {
	lines := strings.Split(string(f.Src), "\n")
	fenced := false
	for i, line := range lines {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			fenced = !fenced
		}
		if fenced {
			lines[i] = ""
		}
	}
	return lines
}

// linkTargets returns every file, folder and "file#anchor" in the tree. Anchors follow GitHub's rules.
func linkTargets(files []*File) map[string]bool {
	targets := map[string]bool{}
	for _, f := range files {
		for p := f.Path; !targets[p]; p = path.Dir(p) {
			targets[p] = true
		}
		if path.Ext(f.Path) != ".md" {
			continue
		}
		for _, line := range proseLines(f) {
			m := heading.FindStringSubmatch(markdownLink.ReplaceAllString(line, ""))
			if m == nil {
				continue
			}
			base := f.Path + "#" + strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
			anchor := base
			for n := 1; targets[anchor]; n++ {
				anchor = fmt.Sprintf("%s-%d", base, n)
			}
			targets[anchor] = true
		}
	}
	return targets
}

// references returns the paths from the repository's root that one line of f refers to.
func references(f *File, line string) []string {
	var refs []string
	for _, m := range docsPath.FindAllStringSubmatch(markdownLink.ReplaceAllString(line, "]"), -1) {
		refs = append(refs, m[1])
	}
	if path.Ext(f.Path) != ".md" {
		return refs
	}
	for _, m := range markdownLink.FindAllStringSubmatch(codeSpan.ReplaceAllString(line, ""), -1) {
		switch link := m[1]; {
		case strings.Contains(link, ":"): // an absolute URL
		case strings.HasPrefix(link, "#"):
			refs = append(refs, f.Path+link)
		default:
			refs = append(refs, path.Join(f.Dir(), link))
		}
	}
	return refs
}

// brokenLinks checks the relative links in Markdown files and the docs paths in all files.
// It skips tests and their data, which use made-up paths.
func brokenLinks(files []*File) []Problem {
	targets := linkTargets(files)
	var problems []Problem
	for _, f := range files {
		var lines []string
		switch {
		case path.Ext(f.Path) == ".md":
			lines = proseLines(f)
		case !f.Test() && !strings.Contains(f.Path, "testdata/") && bytes.Contains(f.Src, []byte("docs/")):
			lines = strings.Split(string(f.Src), "\n")
		}
		for i, line := range lines {
			for _, ref := range references(f, line) {
				if !targets[ref] {
					problems = append(problems, Problem{f.Path, i + 1, ref + " does not exist"})
				}
			}
		}
	}
	return problems
}

func TestDocumentationLinksResolve(t *testing.T) {
	files, err := loadTree()
	if err != nil {
		t.Fatal(err)
	}
	if !linkTargets(files)["README.md#objstore"] {
		t.Fatal("the README was not read")
	}
	for _, p := range brokenLinks(files) {
		t.Error(p)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	page := &File{Path: "docs/a.md", Src: []byte("# Fence, or `wait`\n## Step\n## Step\n```sh\n# comment\n```\n")}
	for _, c := range []struct {
		path, text string
		broken     int
	}{
		{"README.md", "[a](docs/a.md#fence-or-wait) [b](docs/) [c](docs/a.md#step-1)", 0},
		{"README.md", "[a](https://example.net/docs/gone.md) `f[T](x)`", 0},
		{"README.md", "[a](docs/gone.md) [b](docs/a.md#gone)", 2},
		{"README.md", "[a](docs/a.md#comment) [b](docs/a.md#step-2)", 2},
		{"docs/ops/b.md", "# Top\n[a](../a.md) [b](#top)", 0},
		{"docs/ops/b.md", "[`a`](a.md) [b](#step)", 2},
		{"main.go", `const help = "See docs/a.md#step."`, 0},
		{"main.go", `const help = "See docs/a.md#gone."`, 1},
		{"scripts/run", "# (docs/gone.md)", 1},
		{"deploy/alerts.yml", "runbook: docs/gone.md", 1},
	} {
		if got := brokenLinks([]*File{page, {Path: c.path, Src: []byte(c.text)}}); len(got) != c.broken {
			t.Errorf("%s with %q: got %v, want %d broken links", c.path, c.text, got, c.broken)
		}
	}
}
