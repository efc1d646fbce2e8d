// Package transfer is a section of the console.
package transfer

import (
	"embed"

	"objstore/cmd/objstore/internal/console/ui"
)

//go:embed *.html
var files embed.FS

// Section returns the section's pages.
func Section() ui.Section {
	return ui.Section{Name: "transfer", Title: "", Path: ui.URL("share"), Action: "", Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/share", Handle: func(c *ui.Call) error { return c.Render("share.html", "", nil) }},
	}}
}
