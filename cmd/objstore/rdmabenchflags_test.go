package main

import (
	"strings"
	"testing"
)

func TestRDMABenchNamesABadPathFlag(t *testing.T) {
	aws := keep(t, func(string) bool { return false })
	for flag, value := range map[string]string{"--transport": "ud", "--traffic-class": "256", "--service-level": "16", "--pkey": "0x8000", "--request-timeout": "9s"} {
		if code, _, errs := run(t, aws, "rdma-bench", "--op", "put", flag, value); code != 2 || !strings.Contains(errs, flag+": ") || !strings.Contains(errs, value) {
			t.Errorf("%s %s: status %d, %q", flag, value, code, errs)
		}
	}
}
