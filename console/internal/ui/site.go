package ui

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

// Root is the path of the console on the admin port.
const Root = "/console/"

//go:embed *.html *.css *.js *.svg
var sharedFiles embed.FS

// Section is a group of pages.
type Section struct {
	Name   string // NAME.css, if Files has it, is linked from the section's pages
	Title  string // in the navigation; "" leaves it out
	Path   string // of its first page
	Action string // the navigation shows the section to those who may do this
	Routes []Route
	// Files holds the section's files, whose names must be unique in the console. X.part.html defines templates that all
	// pages may use. Any other X.html is a page, and defines "content". The rest is served as static/X.
	Files fs.FS
}

// Route is a page or an action. A GET must change nothing.
type Route struct {
	Pattern string // method and path, as for http.ServeMux
	// Handle answers the request, or returns an error before it has written anything.
	Handle func(*Call) error
	// Script marks a route that only JavaScript calls. Its body is not read as a form, its CSRF token is in the header
	// X-CSRF-Token, and its errors are plain text.
	Script bool
}

// Site holds the templates and static files of all sections.
type Site struct {
	sections []Section
	pages    map[string]func() (*template.Template, error) // each parses its page on the first call
	static   map[string]staticFile
}

type staticFile struct {
	content           []byte
	contentType, etag string
}

// NewSite reads the files of the sections. It parses no page yet, because most nodes never show one.
func NewSite(sections ...Section) (*Site, error) {
	files := map[string][]byte{}
	for _, section := range append([]Section{{Files: sharedFiles}}, sections...) {
		if err := readFiles(files, section.Files); err != nil {
			return nil, err
		}
	}
	isShared := func(name string) bool { return name == "layout.html" || strings.HasSuffix(name, ".part.html") }
	shared := sync.OnceValues(func() (*template.Template, error) {
		base := template.New("base").Funcs(templateFuncs())
		for name, content := range files {
			if !isShared(name) {
				continue
			}
			if _, err := base.New(name).Parse(string(content)); err != nil {
				return nil, err
			}
		}
		return base, nil
	})
	s := &Site{sections: sections, pages: map[string]func() (*template.Template, error){}, static: map[string]staticFile{}}
	types := map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}
	for name, content := range files {
		if contentType, ok := types[path.Ext(name)]; ok {
			s.static[name] = staticFile{content, contentType, fmt.Sprintf(`"%.12x"`, sha256.Sum256(content))}
		} else if !isShared(name) {
			s.pages[name] = sync.OnceValues(func() (*template.Template, error) { return parsePage(shared, name, content) })
		}
	}
	return s, nil
}

func parsePage(shared func() (*template.Template, error), name string, content []byte) (*template.Template, error) {
	base, err := shared()
	if err != nil {
		return nil, err
	}
	page, err := base.Clone()
	if err != nil {
		return nil, err
	}
	return page.New(name).Parse(string(content))
}

func readFiles(files map[string][]byte, from fs.FS) error {
	entries, err := fs.ReadDir(from, ".")
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if _, ok := files[entry.Name()]; ok {
			return fmt.Errorf("two console files are named %s", entry.Name())
		}
		if files[entry.Name()], err = fs.ReadFile(from, entry.Name()); err != nil {
			return err
		}
	}
	return nil
}

// ServeStatic serves the static file that the path value "name" names.
func (s *Site) ServeStatic(w http.ResponseWriter, r *http.Request) {
	file, ok := s.static[r.PathValue("name")]
	if !ok {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", file.contentType)
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", file.etag)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(file.content))
}
