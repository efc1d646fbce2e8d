package overview

import (
	"fmt"
	"net/url"
	"slices"
	"testing"

	"objstore/admin"
)

func TestFaultsComeFirst(t *testing.T) {
	info := testInfo(30, 1)
	stopNode(info, 29)
	info.Nodes[9].Maintenance = true
	info.Drives[19].State, info.Drives[19].Cause = "fenced", "input/output error"
	info.Drives[4].NearlyFull = true
	info.Drives[0] = admin.DriveInfo{ID: 1, Node: 1, State: "removed"}
	h := newHardware(info, url.Values{"all": {"1"}})
	var got []string
	for _, n := range h.Nodes.Rows[:5] {
		got = append(got, fmt.Sprint(n.Name, " ", n.Badges[len(n.Badges)-1].Text, ", ", n.Drives))
	}
	for _, d := range h.Drives.Rows[:4] {
		got = append(got, fmt.Sprint(d.ID, " ", d.Badges[len(d.Badges)-1].Text, ", ", d.Usage.Text, " ", d.Details))
	}
	want := []string{
		"n29 Down, 1 drive", "n5 Check 1 drive, 1 drive", "n20 Check 1 drive, 1 drive", "n10 Maintenance, 1 drive", "n1 Up, 0 drives",
		"20 Fenced, 40.0 GiB of 100 GiB [Input/output error.]", "29 Unreachable, Unknown [Its node did not answer.]",
		"5 Nearly full, 40.0 GiB of 100 GiB []", "2 Active, 40.0 GiB of 100 GiB []",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestNodesAreSortedByName(t *testing.T) {
	info := testInfo(4, 1)
	for i, name := range []string{"west", "east10", "east2", "central"} {
		info.Nodes[i].Name = name
	}
	var got []string
	for _, n := range newHardware(info, nil).Nodes.Rows {
		got = append(got, n.Name)
	}
	if want := []string{"central", "east2", "east10", "west"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDrivesArePagedAndFiltered(t *testing.T) {
	for query, want := range map[string]string{
		"":                 "20 rows: 1–20 of 48, faults first  /console/overview?drives=2#drives",
		"drives=x&node=y":  "20 rows: 1–20 of 48, faults first  /console/overview?drives=2&node=y#drives",
		"drives=-1":        "20 rows: 1–20 of 48, faults first  /console/overview?drives=2#drives",
		"drives=99":        "8 rows: 41–48 of 48, faults first /console/overview?drives=2#drives ",
		"node=n2&drives=2": "4 rows: 21–24 of 24, faults first /console/overview?drives=1&node=n2#drives ",
	} {
		values, err := url.ParseQuery(query)
		d := newHardware(testInfo(2, 24), values).Drives
		if got := fmt.Sprintf("%d rows: %s %s %s", len(d.Rows), d.Pager.Label, d.Pager.Previous, d.Pager.Next); err != nil || got != want {
			t.Errorf("%q: got %s (%v), want %s", query, got, err, want)
		}
	}
}
