package admin

import (
	"strings"
	"testing"
)

func TestTCPShardsAreNotedOnlyWhereRDMAClientsPayForThem(t *testing.T) {
	served := func(bytes int64) []S3RDMAInfo {
		port := S3RDMAPort{Up: true, Paths: &S3RDMAPaths{Bytes: bytes}}
		return []S3RDMAInfo{{Node: 1, Ports: []S3RDMAPort{port}}, {Node: 2, Ports: []S3RDMAPort{{}}}}
	}
	for name, c := range map[string]struct {
		info  Info
		noted bool
	}{
		"shards by TCP":  {Info{S3RDMA: served(1)}, true},
		"shards by RDMA": {Info{S3RDMA: served(1), RDMA: []RDMAInfo{{Node: 1, On: true}}}, false},
		"no client":      {Info{S3RDMA: served(0)}, false},
		"one node":       {Info{S3RDMA: served(1)[:1]}, false},
	} {
		c.info.Nodes = []NodeInfo{{ID: 1, Name: "n3"}}
		var text strings.Builder
		err := c.info.WriteTable(&text)
		if err != nil || strings.Contains(text.String(), "by TCP on node n3.") != c.noted {
			t.Errorf("%s: %v\n%s", name, err, &text)
		}
	}
}
