package table

import (
	"strings"
	"testing"

	"objstore/admin"
)

func TestTCPShardsAreNotedOnlyWhereRDMAClientsPayForThem(t *testing.T) {
	served := func(bytes int64) []admin.S3RDMAInfo {
		port := admin.S3RDMAPort{Up: true, Paths: &admin.S3RDMAPaths{Bytes: bytes}}
		return []admin.S3RDMAInfo{{Node: 1, Ports: []admin.S3RDMAPort{port}}, {Node: 2, Ports: []admin.S3RDMAPort{{}}}}
	}
	for name, c := range map[string]struct {
		info  admin.Info
		noted bool
	}{
		"shards by TCP":  {admin.Info{S3RDMA: served(1)}, true},
		"shards by RDMA": {admin.Info{S3RDMA: served(1), RDMA: []admin.RDMAInfo{{Node: 1, On: true}}}, false},
		"no client":      {admin.Info{S3RDMA: served(0)}, false},
		"one node":       {admin.Info{S3RDMA: served(1)[:1]}, false},
	} {
		c.info.Nodes = []admin.NodeInfo{{ID: 1, Name: "n3"}}
		var text strings.Builder
		err := Info(&text, &c.info)
		if err != nil || strings.Contains(text.String(), "by TCP on node n3.") != c.noted {
			t.Errorf("%s: %v\n%s", name, err, &text)
		}
	}
}
