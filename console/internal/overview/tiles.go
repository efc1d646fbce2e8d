package overview

import (
	"cmp"
	"fmt"
	"net"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/console/internal/rdma"
	"objstore/console/internal/ui"
)

// tile is one key figure.
type tile struct {
	ID, Title, Value, Detail string
	Unit                     string // follows the value, in smaller type
	Tone                     string // of the value; "" is plain
	Meter                    *meter
	Link                     string
}

// meter is a bar.
type meter struct {
	Percent int
	Tone    string
}

func newMeter(part, whole float64) *meter {
	if whole <= 0 {
		return nil
	}
	return &meter{Percent: int(100 * part / whole), Tone: neutral}
}

func newTiles(info *admin.Info, t *admin.Traffic) []tile {
	var s space
	for _, d := range presentDrives(info) {
		s.add(d)
	}
	return []tile{storedTile(info.Stored), usableTile(info), rawTile(s), nodesTile(info), protectionTile(info), rdmaTile(info, t)}
}

func usableTile(info *admin.Info) tile {
	t := tile{ID: "usable", Title: "Usable space", Value: "Unknown", Tone: unknown, Detail: "No drive that takes new data reported its space."}
	switch u := info.Usable; {
	case !info.Formed:
		t.Detail = "It depends on the erasure profile."
	case u != nil:
		t.Value = ui.Bytes(float64(u.Bytes))
		t.Unit = "free"
		t.Tone = ""
		t.Detail = fmt.Sprintf("Limited by drive %d (%s).", u.LimitedBy.Drive, u.LimitedBy.Node)
		if u.UnmeasuredDrives > 0 {
			t.Detail += " Estimated without " + ui.Plural(int64(u.UnmeasuredDrives), "drive") + "."
		} else if sharesHost(info.Nodes) {
			t.Detail += " Too high if drives share a disk."
		}
	}
	return t
}

// sharesHost reports whether two nodes have the same address, as in objstore dev.
func sharesHost(nodes []admin.NodeInfo) bool {
	seen := map[string]bool{}
	for _, n := range nodes {
		if host, _, err := net.SplitHostPort(n.Internode); err == nil {
			if seen[host] {
				return true
			}
			seen[host] = true
		}
	}
	return false
}

func rawTile(s space) tile {
	t := tile{ID: "raw", Title: "Raw capacity", Value: ui.Bytes(s.total), Meter: newMeter(s.used, s.measured)}
	switch {
	case s.total == 0:
		t.Value = "Unknown"
		t.Tone = unknown
		t.Detail = "No drive reported its size."
	case t.Meter == nil:
		t.Detail = "No drive reported its usage."
	case s.silent > 0:
		t.Detail = fmt.Sprintf("%s of %s used. The rest is unknown.", ui.Bytes(s.used), ui.Bytes(s.measured))
	default:
		t.Detail = fmt.Sprintf("%s used (%d%%)", ui.Bytes(s.used), t.Meter.Percent)
	}
	return t
}

func nodesTile(info *admin.Info) tile {
	drives := presentDrives(info)
	up := count(info.Nodes, func(n admin.NodeInfo) bool { return n.State == admin.StateAlive })
	working := count(drives, admin.DriveInfo.AcceptsShards)
	t := tile{ID: "up", Title: "Nodes", Value: fmt.Sprintf("%d of %d", up, len(info.Nodes)), Unit: "up",
		Detail: fmt.Sprintf("%s of %s can be written to.", humanize.Comma(int64(working)), ui.Plural(int64(len(drives)), "drive"))}
	if working == len(drives) && working > 1 {
		t.Detail = fmt.Sprintf("All %s accept writes.", ui.Plural(int64(working), "drive"))
	}
	if up < len(info.Nodes) {
		t.Tone = warning
	}
	return t
}

// rdmaTile repeats the verdict of the RDMA page. traffic may be nil.
func rdmaTile(info *admin.Info, traffic *admin.Traffic) tile {
	s := rdma.Summarize(*info, *cmp.Or(traffic, &admin.Traffic{}))
	t := tile{ID: "rdma", Title: "RDMA", Link: ui.URL("rdma"), Value: s.State, Tone: s.Tone, Detail: s.Detail}
	if s.Emulated {
		t.Unit = "emulated"
	}
	return t
}

func count[T any](items []T, match func(T) bool) (n int) {
	for _, item := range items {
		if match(item) {
			n++
		}
	}
	return n
}

// protectionTile prints the node's verdict.
func protectionTile(info *admin.Info) tile {
	p := info.Protection
	t := tile{ID: "protection", Title: "Protection", Unit: info.Profile, Detail: p.Text,
		Value: capitalize(string(cmp.Or(p.State, admin.ProtectionUnknown)))}
	switch p.State {
	case admin.ProtectionFull:
	case admin.ProtectionNone, admin.ProtectionReduced:
		t.Tone = warning
	case admin.ProtectionInsufficient:
		t.Tone = bad
	case admin.ProtectionLost:
		t.Value, t.Tone = "Data lost", bad
	default:
		t.Tone = unknown
	}
	return t
}

// storedTile shows the totals of all buckets. s is nil if they are unknown.
func storedTile(s *admin.Stored) tile {
	t := tile{ID: "stored", Title: "Stored", Value: "Unknown", Tone: unknown, Detail: "The buckets' usage was not reported."}
	switch {
	case s == nil:
	case s.Complete:
		t.Value, t.Tone = ui.Bytes(float64(s.Bytes)), ""
		t.Detail = ui.Plural(s.Objects, "object") + ". The size includes old versions, but no parity."
	case s.Objects > 0 || s.Bytes > 0:
		t.Value = ui.Bytes(float64(s.Bytes))
		t.Unit = "or more"
		t.Tone = ""
		t.Detail = "At least " + ui.Plural(s.Objects, "object") + ". Some buckets are not counted."
	}
	if s != nil && s.UploadBytes > 0 {
		t.Detail += " Unfinished uploads add " + s.Uploads.Describe(ui.Bytes(float64(s.UploadBytes))) + "."
	}
	return t
}
