package main

import (
	"fmt"
	"slices"
	"testing"
)

func TestOnlyWorkloadsWithTheSameSettingsShareACluster(t *testing.T) {
	for args, want := range map[string][]string{
		"-preset parallel -peer p": {
			"objstore 4 off http-signed: 2", "MinIO 4 off http-signed: 2",
			"objstore 4 on http-unsigned: 2", "MinIO 4 off http-unsigned: 2",
			"objstore 4 on https-unsigned: 2", "MinIO 4 on https-unsigned: 2",
			"objstore 12 off http-unsigned: 2", "MinIO 12 off http-unsigned: 2",
		},
		"-layouts 4x1,4x1-one-gateway,12x1 -ops put,get -sizes 1MiB -concurrency 8 -tls on -unsigned": {
			"objstore 4 on http-unsigned: 4", "objstore 12 on http-unsigned: 2",
		},
	} {
		var got []string
		for _, s := range slices.Concat(mustParse(t, "-reuse "+args).plan()...) {
			got = append(got, fmt.Sprintf("%s %d %s %s: %d", s.store, s.cells[0].Nodes, s.tls, s.cells[0].requests(), len(s.cells)))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q", args, got)
		}
	}
}
