// Package traffic is the console's section that shows who loads the cluster, and which requests were slow.
// The admin API decides which object names the viewer may see.
package traffic

import (
	"embed"
	"fmt"
	"math"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/internal/ident"
)

//go:embed *.html *.css
var files embed.FS

// Section returns the section's pages.
func Section() ui.Section {
	return ui.Section{Name: "traffic", Title: "Traffic", Path: ui.URL("traffic"), Action: "admin:GetTraffic", Files: files,
		Routes: []ui.Route{{Pattern: "GET /console/traffic", Handle: show}}}
}

// page is the data of traffic.html.
type page struct {
	Seconds, Minutes int // of the busiest and the slowest
	Lists            []list
	Slowest          []slowRow
	Hidden           bool // some object's name is
	Missing          []admin.MissingNode
}

type list struct {
	ID, Title, Column string
	Rows              []loadRow
	MaxError          string // "" if the figures are exact
}

type loadRow struct {
	Name                     string
	Requests, Received, Sent string
	RDMA, Copied             string // "" if there is none
}

type slowRow struct {
	admin.SlowRequest
	Took  string
	Parts []timePart
}

// timePart is one of the three parts of a request's time.
type timePart struct {
	Class, Text string
	Longest     bool
}

func show(c *ui.Call) error {
	top, err := c.Admin().TopRequests(c.R.Context())
	if err != nil {
		return err
	}
	return c.Render("traffic.html", "Traffic", newPage(&top))
}

func newPage(t *admin.TopRequests) *page {
	seconds := max(t.BusiestSeconds, 1)
	p := &page{Seconds: int(math.Round(seconds)), Minutes: int(t.SlowestSeconds / 60), Missing: t.Missing, Lists: []list{
		newList("users", "Users", "User", &t.Users, seconds),
		newList("buckets", "Buckets", "Bucket", &t.Buckets, seconds),
		newList("clients", "Clients", "Address", &t.Clients, seconds),
		newList("anonymous", "Clients without valid credentials", "Address", &t.AnonymousClients, seconds),
	}}
	for i, node := range p.Missing {
		p.Missing[i].Error = ident.CallCause(node.Error)
	}
	for _, r := range t.Slowest {
		p.Hidden = p.Hidden || r.KeyHidden
		longest := max(r.SlotSeconds, r.ClientSeconds, r.ClusterSeconds)
		part := func(class string, seconds float64) timePart {
			return timePart{class, duration(seconds), seconds == longest}
		}
		p.Slowest = append(p.Slowest, slowRow{r, duration(r.Seconds),
			[]timePart{part("slot", r.SlotSeconds), part("client", r.ClientSeconds), part("cluster", r.ClusterSeconds)}})
	}
	return p
}

func newList(id, title, column string, b *admin.Busiest, seconds float64) list {
	rate := func(bytes uint64) string {
		if bytes == 0 {
			return ""
		}
		return ui.Rate(float64(bytes) / seconds)
	}
	l := list{ID: id, Title: title, Column: column}
	for _, e := range b.Entries {
		l.Rows = append(l.Rows, loadRow{Name: e.Name, Requests: requestRate(float64(e.Requests) / seconds),
			Received: rate(e.ReceivedBytes), Sent: rate(e.SentBytes), RDMA: rate(e.RDMABytes), Copied: rate(e.CopiedBytes)})
	}
	if b.MaxErrorRequests > 0 || b.MaxErrorBytes > 0 {
		l.MaxError = fmt.Sprintf("%s requests/s and %s", requestRate(float64(b.MaxErrorRequests)/seconds), ui.Rate(float64(b.MaxErrorBytes)/seconds))
	}
	return l
}

func requestRate(perSecond float64) string {
	if perSecond < 100 {
		return fmt.Sprintf("%.2f", perSecond)
	}
	return humanize.Comma(int64(math.Round(perSecond)))
}

func duration(seconds float64) string {
	if seconds >= 0.9995 {
		return fmt.Sprintf("%.1f s", seconds)
	}
	return fmt.Sprintf("%.0f ms", 1000*seconds)
}
