package table

import (
	"io"
	"strings"
	"testing"
	"time"

	"objstore/admin"
)

// printed returns what write prints, with each run of spaces reduced to one.
func printed(t *testing.T, write func(io.Writer, *admin.Info) error, info *admin.Info) string {
	t.Helper()
	var out strings.Builder
	if err := write(&out, info); err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.FieldsFunc(out.String(), func(r rune) bool { return r == ' ' }), " ")
}

func TestInfoExplainsOnlyWhenVerbose(t *testing.T) {
	info := healthyInfo(4, "2+2")
	info.Survives = []string{"Data: shards survive.", "Overall, from a healthy state: all is served. With more down, not.", "Racks: any 1 may fail."}
	info.S3RDMA = []admin.S3RDMAInfo{{Node: 1, State: admin.S3RDMADeclining, Reason: "load ib_uverbs"}}
	brief, verbose := printed(t, Info, &info), printed(t, VerboseInfo, &info)
	for _, row := range []string{"\ntolerance all is served\n", "\nracks any 1 may fail\n", "\nS3 over RDMA no node reports a port"} {
		if !strings.Contains(brief, row) {
			t.Errorf("no row %q in:\n%s", row, brief)
		}
	}
	for _, prose := range []string{"Data: shards survive.", "With more down", "ib_uverbs"} {
		if strings.Contains(brief, prose) || !strings.Contains(verbose, prose) {
			t.Errorf("%q must be only in the second of:\n%s\n%s", prose, brief, verbose)
		}
	}
}

func TestInfoRows(t *testing.T) {
	scrubbed := func(ages ...time.Duration) func(*admin.Info) {
		return func(i *admin.Info) {
			i.Time, i.Groups = time.Unix(1e9, 0), []admin.GroupInfo{{ID: 0}}
			for n, age := range ages {
				g := admin.GroupInfo{ID: uint32(n + 1)}
				if age != 0 {
					g.ScrubEnded = i.Time.Add(-age)
				}
				i.Groups = append(i.Groups, g)
			}
		}
	}
	down := func(unreadable int) func(*admin.Info) {
		return func(i *admin.Info) {
			i.PGs, i.Redundancy = 128, &admin.Redundancy{UnavailableDrives: 3, DegradedPGs: 90, UnreadablePGs: unreadable}
		}
	}
	for want, change := range map[string]func(*admin.Info){
		"\nscrub last finished 5 hours ago\n":                            scrubbed(time.Hour, 5*time.Hour, time.Minute),
		"\nscrub last finished less than a minute ago\n":                 scrubbed(time.Second, -time.Hour),
		"\nscrub no finished pass is known for 1 of 2 metadata groups\n": scrubbed(time.Hour, 0),

		"degraded 90 of 128 placement groups, because of 3 unavailable drives; all still have enough drives to be read\n": down(0),
		"; too few drives remain to read 7 of them\n": down(7),

		"\nNext: objstore admin recovery report\n": func(i *admin.Info) {
			i.Health = admin.Health{Status: admin.HealthDegraded, NextAction: "Run: objstore admin recovery report"}
		},
		" v9\n2 n2 alive": func(i *admin.Info) { i.Nodes[0].Version = "v9" },
	} {
		info := healthyInfo(4, "2+2")
		change(&info)
		if got := printed(t, Info, &info); !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestInfoPrintsNamesAndPathsAsText(t *testing.T) {
	const text = "a\x1b[2J\u202e\r\n9\tb"
	info := healthyInfo(1, "1+0")
	node, drive := &info.Nodes[0], &info.Drives[0]
	node.Name = text
	node.Rack = text
	node.Version = text
	drive.Path = text
	drive.Cause = text
	info.Warnings = []string{text}
	for _, write := range []func(io.Writer, *admin.Info) error{Info, VerboseInfo, Nodes, Drives} {
		if got := printed(t, write, &info); strings.ContainsAny(got, "\x1b\u202e\r") || !strings.Contains(got, `a\x1b[2J`) {
			t.Errorf("printed %q", got)
		}
	}
	for _, write := range []func(io.Writer, *admin.Info) error{Nodes, Drives} {
		if got := printed(t, write, &info); strings.Count(got, "\n") != 2 {
			t.Errorf("want a heading and one row, got %q", got)
		}
	}
}
