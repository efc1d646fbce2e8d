package diagnose

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/fabric"
)

// schema is the version of the archive's layout. Files and fields may be added without changing it.
const schema = 1

// manifest is manifest.json.
type manifest struct {
	Schema   int       `json:"schema"`
	Taken    time.Time `json:"taken"`
	Version  string    `json:"version"`            // of the binary that collected it
	Endpoint string    `json:"endpoint,omitempty"` // that answered
	Missing  []Gap     `json:"missing"`
}

// Name returns the name of the one folder in an archive that was taken at t.
func Name(t time.Time) string { return "objstore-diagnose-" + t.UTC().Format("20060102-150405") }

// Write writes the archive as tar.gz. It fails if ctx has ended.
func (a *Archive) Write(ctx context.Context, out io.Writer) error {
	compressed := gzip.NewWriter(out)
	w := &writer{tar: tar.NewWriter(compressed), taken: a.taken}
	w.text("summary.txt", a.summary())
	w.json("manifest.json", manifest{schema, a.taken, a.opts.Version, a.endpoint, a.Gaps()})
	w.info("cluster/", a.info)
	if a.traffic != nil {
		w.json("cluster/traffic.json", a.traffic)
	}
	if a.upgrade != nil {
		w.json("cluster/upgrade.json", a.upgrade)
	}
	w.check("cluster/pfc-check", a.check)
	if len(a.speed.Results) > 0 {
		w.json("cluster/speedtest.json", a.speed)
	}
	for _, n := range a.nodes {
		if n.unreachable == nil {
			w.node(fmt.Sprintf("nodes/%d-%s/", n.ID, fileName(n.Name)), n)
		}
	}
	for i, metrics := range a.anonymous {
		_, address, _ := strings.Cut(a.opts.Endpoints[i], "://")
		w.text("endpoints/"+fileName(address)+"/metrics.txt", metrics)
	}
	w.node("this-machine/", a.local)
	w.check("this-machine/pfc-check", a.localCheck)
	if a.hardware != nil {
		w.json("this-machine/rdma-check.json", a.hardware)
		w.text("this-machine/rdma-check.txt", terminal.Text(a.hardware.Text()))
	}
	return errors.Join(w.err, w.tar.Close(), compressed.Close(), ctx.Err())
}

// fileName makes one harmless path element of a name.
func fileName(name string) string {
	return regexp.MustCompile(`[^A-Za-z0-9._-]|^\.`).ReplaceAllString(name, "_")
}

// writer adds files to an archive, and keeps the first error.
type writer struct {
	tar   *tar.Writer
	taken time.Time
	err   error
}

// text adds a file, unless it would be empty.
func (w *writer) text(name, content string) {
	if w.err != nil || content == "" {
		return
	}
	w.err = w.tar.WriteHeader(&tar.Header{Name: Name(w.taken) + "/" + name, Mode: 0o600, Size: int64(len(content)), ModTime: w.taken.Truncate(time.Second)})
	if w.err == nil {
		_, w.err = io.WriteString(w.tar, content)
	}
}

func (w *writer) render(name string, write func(io.Writer) error) {
	var content bytes.Buffer
	if err := write(&content); err != nil {
		w.err = errors.Join(w.err, fmt.Errorf("%s: %w", name, err))
	}
	w.text(name, terminal.Text(content.String()))
}

func (w *writer) json(name string, v any) {
	w.render(name, func(out io.Writer) error {
		encoder := json.NewEncoder(out)
		encoder.SetIndent("", "  ")
		encoder.SetEscapeHTML(false)
		return encoder.Encode(v)
	})
}

func (w *writer) info(dir string, info *admin.Info) {
	if info != nil {
		w.json(dir+"info.json", info)
		w.render(dir+"info.txt", func(out io.Writer) error { return table.VerboseInfo(out, info) })
	}
}

func (w *writer) check(name string, r *fabric.Report) {
	if r != nil {
		w.json(name+".json", r)
		w.render(name+".txt", func(out io.Writer) error { return r.WriteTable(out, true) })
	}
}

// node adds a node's folder. The long parts of its report get files of their own.
func (w *writer) node(dir string, n *node) {
	report := n.report
	if report.Settings != nil {
		w.json(dir+"settings.json", redactSettings(report.Settings))
	}
	w.text(dir+"metrics.txt", report.Metrics)
	if len(report.RDMALog) > 0 {
		w.text(dir+"rdma.log", terminal.Text(strings.Join(report.RDMALog, "\n")+"\n"))
	}
	report.Settings = nil
	report.Metrics = ""
	report.RDMALog = nil
	if report.Machine != nil {
		report.Machine = new(*report.Machine)
		w.check(dir+"pfc-check-saved", report.Machine.SavedCheck)
		report.Machine.SavedCheck = nil
	}
	w.json(dir+"node.json", report)
	if n.member.Host != nil {
		w.json(dir+"fabric.json", n.member.Host)
	}
	w.info(dir, n.view)
}
