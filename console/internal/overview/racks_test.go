package overview

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
)

// referenceCluster has 24 nodes with 12 drives each. Node 1 is in rack r1, node 9 in r2, and node 17 in r3.
func referenceCluster() *admin.Info {
	info := testInfo(24, 12)
	for i := range info.Nodes {
		info.Nodes[i].Rack = fmt.Sprint("r", i/8+1)
	}
	return info
}

// outline returns one line for each node, drive and rack that the page has a row for.
func outline(h *hardware) (lines []string) {
	for _, n := range h.Nodes.Rows {
		lines = append(lines, "node "+n.Name)
	}
	for _, d := range h.Drives.Rows {
		lines = append(lines, fmt.Sprint("drive ", d.ID))
	}
	for _, r := range h.Summary.Rows {
		first := r.Members[0]
		lines = append(lines, fmt.Sprintf("%s: %v %v %s; %d from %s %s %s", r.Name, r.Nodes, r.Drives, r.Usage.Text,
			len(r.Members), first.Name, first.Tone, first.Text))
	}
	return lines
}

func TestALargeClusterListsOnlyItsProblemsAndSumsUpTheRest(t *testing.T) {
	info := referenceCluster()
	info.Drives[0].Mode = "standby"
	want := []string{
		"r1: {8 of 8 nodes up good} {96 of 96 drives OK good} 3.8 TiB of 9.4 TiB; 8 from n1 good 12 drives",
		"r2: {8 of 8 nodes up good} {96 of 96 drives OK good} 3.8 TiB of 9.4 TiB; 8 from n9 good 12 drives",
		"r3: {8 of 8 nodes up good} {96 of 96 drives OK good} 3.8 TiB of 9.4 TiB; 8 from n17 good 12 drives",
	}
	if got := outline(newHardware(info, nil)); !slices.Equal(got, want) {
		t.Errorf("healthy: got\n%s", strings.Join(got, "\n"))
	}
	for id := uint32(17); id <= 24; id++ {
		stopNode(info, id)
	}
	info.Nodes[2].Maintenance = true
	info.Drives[100].NearlyFull = true
	info.Drives[150].State = "fenced"
	want = []string{"node n17", "node n18", "node n19", "node n20", "node n21", "node n22", "node n23", "node n24", "node n3",
		"drive 151", "drive 101",
		"r3: {0 of 8 nodes up bad} {0 of 96 drives OK warning} Unknown; 8 from n17 bad Down",
		"r2: {8 of 8 nodes up good} {94 of 96 drives OK warning} 3.8 TiB of 9.4 TiB; 8 from n9 warning Check 1 drive",
		"r1: {8 of 8 nodes up good} {96 of 96 drives OK good} 3.8 TiB of 9.4 TiB; 8 from n3 info Maintenance",
	}
	if got := outline(newHardware(info, nil)); !slices.Equal(got, want) {
		t.Errorf("with faults: got\n%s", strings.Join(got, "\n"))
	}
}

func TestEveryDriveOfALargeClusterCanBeListed(t *testing.T) {
	info := referenceCluster()
	stopNode(info, 2)
	for query, want := range map[string]string{"all=1": "1–20 of 288", "node=n1": "1–12 of 12", "node=n2": "1–12 of 12"} {
		values, err := url.ParseQuery(query)
		if got := newHardware(info, values).Drives.Pager.Label; err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s (%v), want %s", query, got, err, want)
		}
	}
}

func TestOnlyALargeClustersProblemsPrecedeItsFigures(t *testing.T) {
	for _, c := range []struct {
		nodes, drivesEach int
		large             bool
	}{{4, 12, false}, {16, 3, false}, {7, 7, true}, {17, 1, true}} {
		info := testInfo(c.nodes, c.drivesEach)
		stopNode(info, 2)
		stopNode(info, 3)
		info.Nodes[1].DownSince = time.Date(2027, 1, 4, 11, 53, 0, 0, time.UTC)
		page, err := (&adminAPI{answers: map[string]any{"/v1/info": info, "/v1/traffic": 503}}).render(t)
		if err != nil {
			t.Fatal(err)
		}
		first := strings.Index(page, `id="drives"`) < strings.Index(page, `id="tiles"`)
		if summed := strings.Contains(page, `id="racks" class="card" data-live>`); first != c.large || summed != c.large {
			t.Errorf("%+v: problems first %t, summed up %t", c, first, summed)
		}
		if strings.Count(page, `id="nodes"`) != 1 || strings.Count(page, ">since ") != 1 || !strings.Contains(page, ">since 2027-01-04 11:53") {
			t.Errorf("%+v: the page does not say once since when n2 is down:\n%s", c, page)
		}
	}
}
