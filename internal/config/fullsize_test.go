package config

import "testing"

func TestTheDataPathSettingsOfAFullSizeNode(t *testing.T) {
	s := derive(t, server(512*gib, 64, 12, 400, 400), internodeOn)
	for name, want := range map[string]string{
		"OBJ_MAX_REQUESTS":         "16384",
		"OBJ_PUT_BUFFER_BYTES":     "6GiB",
		"OBJ_GET_BUFFER_BYTES":     "4GiB",
		"OBJ_SHARD_BUFFER_BYTES":   "3GiB",
		"OBJ_S3_RDMA_BUFFER_BYTES": "2GiB",
		"OBJ_RDMA_INFLIGHT_BYTES":  "64MiB",
		"OBJ_META_CACHE_BYTES":     "24GiB",
		"OBJ_META_LOG_ENTRIES":     "8000000",
		"OBJ_DRIVE_WORKERS":        "32",
	} {
		if got := rowOf(s, name).Value; got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
}

func TestTheLogDoesNotGrowOnASmallNodeOrPastItsSetting(t *testing.T) {
	small := derive(t, server(16*gib, 8, 2))
	set := derive(t, server(512*gib, 64, 12, 400, 400), "OBJ_META_LOG_ENTRIES=100")
	if small.MetaLogEntries != 1_000_000 || set.MetaLogEntries != 100 {
		t.Errorf("a small node keeps %d entries, and a setting of 100 became %d", small.MetaLogEntries, set.MetaLogEntries)
	}
}
