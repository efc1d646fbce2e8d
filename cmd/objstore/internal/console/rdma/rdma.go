// Package rdma is a section of the console.
package rdma

import (
	"embed"

	"objstore/cmd/objstore/internal/console/ui"
)

//go:embed *.html
var files embed.FS

// Section returns the section's pages.
func Section() ui.Section {
	return ui.Section{Name: "rdma", Title: "RDMA", Path: ui.URL("rdma"), Action: "admin:GetInfo", Files: files, Routes: []ui.Route{
		{Pattern: "GET /console/rdma", Handle: func(c *ui.Call) error { return c.Render("rdma.html", "RDMA", nil) }},
	}}
}
