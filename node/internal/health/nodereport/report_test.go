package nodereport

import (
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/internal/fabric"
)

func TestTheLogKeepsOnlyAllowedAttributesAndLeavesTheNodesLogAlone(t *testing.T) {
	var recent Log
	var node strings.Builder
	log := recent.Tee(slog.New(slog.NewTextHandler(&node, nil)))
	log.Debug("path_failed", "rail", "mlx5_0:1")
	log.With("access_key", "AKIAONE").Warn("denied", "reason", "wrong address", "new_field", "AKIATWO")
	lines := recent.Lines()
	if len(lines) != 2 || !strings.HasSuffix(lines[0], "msg=path_failed rail=mlx5_0:1") || !strings.HasSuffix(lines[1], `msg=denied reason="wrong address"`) {
		t.Errorf("recorded %q", lines)
	}
	if got := node.String(); strings.Contains(got, "path_failed") || !strings.Contains(got, "AKIAONE") {
		t.Errorf("the node logged %q", got)
	}
}

func TestTheLogIsBoundedAndKeepsItsStart(t *testing.T) {
	var recent Log
	log := recent.Tee(slog.New(slog.DiscardHandler))
	for i := range 2000 {
		log.Info(fmt.Sprint("m", i), "error", strings.Repeat("x", 2*maxLineBytes))
	}
	lines := recent.Lines()
	if len(lines) != firstLines+1+latestLines || !strings.Contains(lines[0], "msg=m0 ") || lines[firstLines] != "(1488 messages left out)" ||
		!strings.Contains(lines[len(lines)-1], "msg=m1999 ") || len(lines[0]) > maxLineBytes {
		t.Errorf("%d lines, the first of %d bytes, with the gap %.80q", len(lines), len(lines[0]), lines[firstLines])
	}
}

func TestOnlyAllowedPartsOfKernelFilesAreRead(t *testing.T) {
	root := fstest.MapFS{"dev/infiniband/uverbs0": {Mode: 0o600}}
	for name, text := range map[string]string{
		"proc/cmdline":                       "root=/dev/sda intel_iommu=on iscsi_password=secret iommu.passthrough=1 default_hugepagesz=1G\n",
		"proc/self/environ":                  "KEY=secret",
		"proc/self/status":                   "Name:\tsecret\nVmPin:\t  64 kB\n",
		"proc/modules":                       "ext4 1 0\nmlx5_ib 2 0\nib_uverbs 3 1\n",
		"sys/class/infiniband/mlx5_0/fw_ver": "28.39.1002\n",
		"proc/self/maps":                     "1 r-xp /lib/libc.so.6\n2 r-xp /lib/libmlx5.so.1.24\n3 rw-p /lib/libmlx5.so.1.24\n4 r-xp /lib/libibverbs/librxe-rdmav34.so\n",
	} {
		root[name] = &fstest.MapFile{Data: []byte(text)}
	}
	want := map[string][]string{
		"/proc/cmdline": {"intel_iommu=on", "iommu.passthrough=1", "default_hugepagesz=1G"}, "/proc/self/status": {"VmPin: 64 kB"},
		"/proc/modules": {"mlx5_ib", "ib_uverbs"}, "/sys/class/infiniband/mlx5_0/fw_ver": {"28.39.1002"}, "/dev/infiniband": {"-rw------- uverbs0"},
	}
	if got := kernelFiles(root); !reflect.DeepEqual(got, want) {
		t.Errorf("got %q", got)
	}
	if got := libraries(root); !slices.Equal(got, []string{"/lib/libibverbs/librxe-rdmav34.so", "/lib/libmlx5.so.1.24"}) {
		t.Errorf("libraries: %q", got)
	}
}

func TestAReadThatHangsIsReportedAndNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Machine
		hang := make(chan struct{})
		defer close(hang)
		m.reading.DoChan("", func() (any, error) {
			<-hang
			return nil, t.Context().Err()
		})
		if report, err := m.Read(t.Context()); report != nil || err == nil || !strings.Contains(err.Error(), "dmesg") {
			t.Errorf("%v, %v", report, err)
		}
	})
}

func TestLargePartsAreCutAndSaySo(t *testing.T) {
	saved := &fabric.Report{Verdict: fabric.Fail, Results: slices.Repeat([]fabric.Result{{Verdict: fabric.Pass, Read: strings.Repeat("x", 1000)}}, 4000)}
	saved.Results[0].Verdict = fabric.Fail
	if got, err := shorten(saved); err == nil || !strings.Contains(err.Error(), "worst 1000 of 4000") || len(got.Results) != 1000 || got.Results[0].Verdict != fabric.Fail {
		t.Errorf("%d findings: %v", len(got.Results), err)
	}

	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "first", Help: "Small."}),
		prometheus.NewGauge(prometheus.GaugeOpts{Name: "second", Help: strings.Repeat("x", maxMetricsBytes)}))
	if text, err := metricsText(registry); !strings.HasSuffix(text, "\nfirst 0\n") || err == nil || !strings.Contains(err.Error(), "second") {
		t.Errorf("%d bytes of metrics: %v", len(text), err)
	}
}

func TestTheSystemIsNamedByEitherReleaseFile(t *testing.T) {
	root := fstest.MapFS{}
	for _, step := range []struct{ file, name string }{{"other", "unknown"}, {"usr/lib/os-release", "Vendor 1"}, {"etc/os-release", "Local 2"}} {
		root[step.file] = &fstest.MapFile{Data: []byte("NAME=x\nPRETTY_NAME=\"" + step.name + "\"\n")}
		if got := systemName(root); got != step.name {
			t.Errorf("with %s: got %q", step.file, got)
		}
	}
}
