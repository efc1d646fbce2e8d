// Package buckets is a section of the console.
package buckets

import (
	"embed"

	"objstore/cmd/objstore/internal/console/ui"
)

//go:embed *.html
var files embed.FS

// Section returns the section's pages.
func Section() ui.Section {
	return ui.Section{Name: "buckets", Title: "Buckets", Path: ui.URL("buckets"), Action: "", Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/buckets", Handle: func(c *ui.Call) error { return c.Render("buckets.html", "Buckets", nil) }},
	}}
}
