// Package access is a section of the console.
package access

import (
	"embed"

	"objstore/cmd/objstore/internal/console/ui"
)

//go:embed *.html
var files embed.FS

// Section returns the section's pages.
func Section() ui.Section {
	return ui.Section{Name: "access", Title: "Access", Path: ui.URL("users"), Action: "admin:ListIdentities", Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/users", Handle: func(c *ui.Call) error { return c.Render("users.html", "Access", nil) }},
	}}
}
