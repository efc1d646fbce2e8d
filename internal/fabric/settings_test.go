package fabric

import (
	"strings"
	"testing"
	"time"
)

func TestEachHostIsJudgedByItsOwnS3Settings(t *testing.T) {
	l := newLab(t, "mlx5", 1)
	for _, environ := range []string{
		"OBJ_S3_RDMA_TRAFFIC_CLASS=0", "OBJ_S3_RDMA_TRAFFIC_CLASS=0 OBJ_S3_RDMA=off", "OBJ_S3_RDMA_TRAFFIC_CLASS=0 OBJ_S3_RDMA_DEVICES=mlx5_1", "",
	} {
		f := edited(t, "mlx5", "", "")
		f.environ = strings.Fields(environ)
		agent, err := NewAgent(f.system(), l.key, nil)
		if err != nil {
			t.Fatal(err)
		}
		l.names = append(l.names, serve(t, agent))
	}
	members, remotes := Collect(t.Context(), l.names, Agents(l.key), 0)
	for i, m := range members {
		if m.Err != nil {
			t.Fatal(m.Err)
		}
		t.Cleanup(func() { _ = remotes[i].Close() })
	}
	members[4].Host.Settings = nil // as the released version answers
	got := map[string]Verdict{}
	for _, x := range JudgeCluster(members, time.Now(), DefaultOptions()).Results {
		if x.Check == "qos.s3-class" {
			got[x.Host] = x.Verdict
		}
	}
	for i, want := range []Verdict{Pass, Fail, 0, 0, Unknown} {
		if got[l.names[i]] != want {
			t.Errorf("host %d: %s, want %s", i, got[l.names[i]], want)
		}
	}
}

func TestTheLoadUsesTheHostsSettings(t *testing.T) {
	for _, c := range []struct {
		base, environ string
		class, level  int
		pkey          uint16
	}{
		{"infiniband", "OBJ_RDMA_PKEY=0x8012 OBJ_RDMA_SERVICE_LEVEL=5", 0, 5, 0x8012},
		{"mlx5", "OBJ_RDMA_TRAFFIC_CLASS=98", 98, 3, 0},
		{"ionic", "OBJ_RDMA_TRAFFIC_CLASS=106 OBJ_RDMA_SERVICE_LEVEL=3", 106, 3, 0},
	} {
		f := edited(t, c.base, "", "")
		f.environ = strings.Fields(c.environ)
		h := f.host(t.Context())
		r, _, err := newRail(0, h, h.Device[0], h.Device[0].Port[0], f.opt)
		if err != nil || r.spec.TrafficClass != c.class || r.spec.ServiceLevel != c.level || r.spec.PKey != c.pkey {
			t.Errorf("%s: %+v, %v", c.base, r.spec, err)
		}
	}
}
