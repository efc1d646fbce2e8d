package main

import (
	"strconv"
	"strings"
	"testing"

	"objstore/internal/test/testcluster"
)

// measureOnDev runs a preset's first group of workloads once, on a cluster of the test's own.
func measureOnDev(t *testing.T, args string) *report {
	t.Helper()
	o := mustParse(t, args)
	o.dir = t.TempDir()
	plan := o.plan()[:1]
	dev := testcluster.Start(t, &testcluster.Dev{Args: []string{"--nodes", strconv.Itoa(plan[0][0].cells[0].Nodes)},
		Env: testcluster.Settings("OBJ_REBUILD_AFTER=5s", "OBJ_MOVE_RATE_BYTES=0")})
	for _, s := range plan[0] {
		c := &cluster{State: &dev.State, dev: dev}
		for _, cell := range s.cells {
			cell.Size = min(cell.Size, 64<<10)
			c.prepared = preparation{cell.Op, cell.Size, false, cell.Gateways, cell.load(o, s.store, c, 0).Encryption}
			l := cell.load(o, s.store, c, 0)
			if cell.isGet() { // warming needs a page cache that holds still
				l.NoPrepare = false
				if err := runChecked(t.Context(), l); err != nil {
					t.Fatal(err)
				}
			}
			if err := s.measure(t.Context(), o, c, cell); err != nil {
				t.Fatalf("%s: %s: %v", s.store, cell.title(), err)
			}
		}
	}
	r := newReport(o)
	r.summarize(plan, []driveSpeed{{1, 1}})
	return r
}

func TestPresetsMeasureARealCluster(t *testing.T) {
	for name, c := range map[string]struct{ args, want string }{
		presetEncryption: {"-duration 1ms -read-set 64KiB", "| PUT 64 KiB × 1, one node with 1 drive, unsigned, SSE AES256 | off |"},
		presetChecksum:   {"-duration 1ms -sizes 1KiB", "| table-driven CRC64NVME |"},
		presetRebuild:    {"-duration 1s -sizes 64KiB", "| on | rebuild | 64KiB |"},
	} {
		t.Run(name, func(t *testing.T) {
			if name == presetRebuild {
				testcluster.Soak(t)
			}
			if md := measureOnDev(t, "-preset "+name+" "+c.args).markdown(); !strings.Contains(md, c.want) {
				t.Errorf("the report lacks %q:\n%s", c.want, md)
			}
		})
	}
}

func TestFlagsOverrideAPresetsDefaults(t *testing.T) {
	for name := range presets() {
		if o := mustParse(t, "-runs 7 -preset "+name); o.runs != 7 || len(o.plan()) == 0 {
			t.Errorf("%s: %+v", name, o)
		}
	}
}

func TestEncryptionIsSentAsS3SpellsIt(t *testing.T) {
	for typed, want := range map[string]string{"AES256": "AES256", "aes256": "AES256", "AWS:KMS": "aws:kms"} {
		if got := mustParse(t, "-sse "+typed).groups()[0][0].SSE; got != want {
			t.Errorf("%s: got %q", typed, got)
		}
	}
}
