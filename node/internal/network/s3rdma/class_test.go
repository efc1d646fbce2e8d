package s3rdma

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/dc"
)

func TestTheClientClassFollowsTheHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		c := newClientClasses(t.Context(), &config.Settings{S3RDMATrafficClass: config.Auto, S3RDMAServiceLevel: config.Auto}, slog.New(slog.NewTextHandler(&log, nil)))
		if got := c.ClassOf(verbs.GIDEntry{Type: verbs.GIDTypeIB, NetDev: "ib0"}); got != (dc.Class{}) {
			t.Errorf("InfiniBand: %+v", got)
		}
		off := oerr.Errorf("dcb", oerr.InvalidArgument, "PFC is off")
		lossy, lossless := dc.Class{Warning: "no lossless class: " + off.Error()}, dc.Class{TrafficClass: 106, ServiceLevel: 3}
		for _, step := range []struct {
			name     string
			after    time.Duration
			err      error
			want     dc.Class
			warnings int
		}{
			{"no PFC", 0, off, lossy, 1},
			{"still none", classLife, off, lossy, 1},
			{"cached", classLife / 2, nil, lossy, 1},
			{"PFC configured", classLife, nil, lossless, 1},
			{"a read fails", classLife, oerr.Errorf("dcb", oerr.Unavailable, "timeout"), lossless, 1},
			{"PFC removed", classLife, off, lossy, 2},
		} {
			time.Sleep(step.after)
			c.resolve = func(netdev string) (fabric.Class, error) {
				if step.err != nil || netdev != "eth0.7" {
					return fabric.Class{}, step.err
				}
				return fabric.Class{TrafficClass: 106, ServiceLevel: 3}, nil
			}
			got := c.ClassOf(verbs.GIDEntry{Type: verbs.GIDTypeRoCEv2, NetDev: "eth0.7"})
			if got != step.want || strings.Count(log.String(), "level=WARN") != step.warnings {
				t.Fatalf("%s: %+v, expected %+v and %d warnings in:\n%s", step.name, got, step.want, step.warnings, &log)
			}
		}
	})
}
