package devcluster

import (
	"fmt"
	"slices"
	"strings"

	"objstore/internal/base/parse"
	settings "objstore/internal/config"
)

// withSmallSizes adds the sizes that keep a node with one drive under 512 MiB of memory and its empty drive small.
// Without them, each node would size itself for the whole machine. Settings in env win.
func withSmallSizes(env []string, drives int) []string {
	sizes := []string{
		"OBJ_MAX_REQUESTS=512",
		"OBJ_META_CACHE_BYTES=64MiB",
		"OBJ_S3_RDMA_BUFFER_BYTES=32MiB",
		"OBJ_RDMA_POOL_BYTES=64MiB",
		fmt.Sprintf("OBJ_MEMORY_LIMIT_BYTES=%dMiB", 112+96*drives),
		"OBJ_DRIVE_BALLAST_BYTES=" + parse.FormatSize(ballastBytes),
		"OBJ_DRIVE_SEGMENT_BYTES=" + parse.FormatSize(segmentBytes),
	}
	// With RDMA between nodes, the node derives the buffers from the pool.
	if s, err := settings.Load(env); err != nil || !s.RDMAInternode {
		sizes = append(sizes, "OBJ_PUT_BUFFER_BYTES=96MiB", "OBJ_GET_BUFFER_BYTES=64MiB", "OBJ_SHARD_BUFFER_BYTES=32MiB")
	}
	for _, size := range sizes {
		name, _, _ := strings.Cut(size, "=")
		if !isSet(env, name) {
			env = append(env, size)
		}
	}
	return env
}

func isSet(env []string, name string) bool {
	return slices.ContainsFunc(env, func(kv string) bool {
		given, _, _ := strings.Cut(kv, "=")
		return parse.Trim(given) == name
	})
}
