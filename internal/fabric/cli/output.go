package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

// judging are the flags that say what is expected and where the report goes.
type judging struct {
	json       bool
	all        bool
	prometheus string
	state      string
	priority   int
	dscp       int
	pool       int64
	devices    []string
	accept     []string
}

// flags are those of every command that judges.
func (j *judging) flags(c *cobra.Command) {
	f := c.Flags()
	parse.BoolVar(f, &j.json, "json", false, "print JSON (docs/formats/pfc-check.schema.json)")
	parse.BoolVar(f, &j.all, "all", false, "also list the checks that passed")
	parse.Var(f, &j.prometheus, "prometheus", "", parse.Path, "also write the result to this `file` for a Prometheus textfile collector")
	parse.IntVar(f, &j.priority, "priority", 0, "required lossless `priority`, 1 to 7; 0 accepts any consistent priority")
	parse.IntVar(f, &j.dscp, "dscp", -1, "required RoCE `DSCP`, 0 to 63; -1 accepts any that maps to the lossless priority")
	parse.RepeatedVar(f, &j.devices, "devices", parse.Name, "`devices` to check, as in OBJ_RDMA_DEVICES (default: that setting, or every active port)")
	parse.RepeatedVar(f, &j.accept, "accept", parse.Name, "`names` to exclude from the verdict: CHECK covers all but FAIL; CHECK@HOST[/SUBJECT] covers one finding, even a FAIL")
	parse.AllowEmpty(f, "accept") // the verdict then covers every finding
}

// hostFlags are those of the commands that judge whole hosts.
func (j *judging) hostFlags(c *cobra.Command) {
	f := c.Flags()
	parse.Var(f, &j.state, "state", "", parse.Path, "save the result as pfc-check.json in this `folder`; nodes read it from /var/lib/objstore")
	parse.Var(f, &j.pool, "pool", "0", parse.OrAuto(0, parse.OrGoLiteral(parse.Size)), "`size` of registered memory per rail that the limits must allow; 0 uses each host's default")
}

func (j *judging) options() (fabric.Options, error) {
	var problems []error
	if j.priority < 0 || j.priority > 7 {
		problems = append(problems, fmt.Errorf("--priority: invalid value %d; use 0 to 7", j.priority))
	}
	if j.dscp < -1 || j.dscp > 63 {
		problems = append(problems, fmt.Errorf("--dscp: invalid value %d; use -1 to 63", j.dscp))
	}
	if j.pool < 0 || j.pool > fabric.MaxPool {
		problems = append(problems, fmt.Errorf("--pool: invalid value %d; use 0 to %d", j.pool, int64(fabric.MaxPool)))
	}
	for i, value := range j.accept {
		name, err := fabric.ParseAccept(value)
		if err != nil {
			problems = append(problems, fmt.Errorf("--accept: %s", oerr.Message(err)))
		}
		j.accept[i] = name
	}
	for _, d := range j.devices {
		name, address, at := strings.Cut(d, "@")
		if _, err := netip.ParseAddr(address); name == "" || at && err != nil {
			problems = append(problems, fmt.Errorf("--devices: invalid value %q; use device[:port][@address]", d))
		}
	}
	slices.Sort(j.accept)
	return fabric.Options{Priority: j.priority, DSCP: j.dscp, Pool: j.pool, Devices: j.devices, Accept: slices.Compact(j.accept)}, usage(errors.Join(problems...))
}

// writable looks, before a test that may take long, whether the folders are there that the result is to go to.
func (j *judging) writable() error {
	var problems []error
	look := func(flag, dir string) {
		st, err := os.Stat(dir)
		if err == nil && !st.IsDir() {
			err = fmt.Errorf("%s is not a folder", dir)
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("%s: %w: create the folder first", flag, err))
		}
	}
	if j.state != "" {
		look("--state", j.state)
	}
	if j.prometheus != "" {
		look("--prometheus", filepath.Dir(j.prometheus))
	}
	return failed(errors.Join(problems...))
}

// report prints, keeps and exports, and returns the status of the verdict.
func (j *judging) report(e Env, r *fabric.Report) error {
	var err error
	if j.json {
		err = writeJSON(e.Out, r)
	} else {
		err = r.WriteTable(e.Out, j.all)
	}
	printAcceptErrors(e, r)
	if j.prometheus != "" {
		err = errors.Join(err, fabric.ReplaceFile(j.prometheus, r.WritePrometheus))
	}
	if j.state != "" {
		err = errors.Join(err, fabric.Keep(j.state, r))
	}
	if err != nil {
		return failed(err)
	}
	if r.Exit != 0 {
		return &Status{Code: r.Exit}
	}
	return nil
}

func printAcceptErrors(e Env, r *fabric.Report) {
	for _, problem := range r.AcceptErrors() {
		fmt.Fprintln(e.Err, "--accept:", problem)
	}
}

func writeJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}
