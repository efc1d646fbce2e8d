// Package overview is a section of the console.
package overview

import (
	"embed"

	"objstore/cmd/objstore/internal/console/ui"
)

//go:embed *.html
var files embed.FS

// Section returns the section's pages.
func Section() ui.Section {
	return ui.Section{Name: "overview", Title: "Overview", Path: ui.URL("overview"), Action: "admin:GetInfo", Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/overview", Handle: func(c *ui.Call) error { return c.Render("overview.html", "Overview", nil) }},
	}}
}
